//! `dashboard`: serves a web page with the state of the network.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use api_client::Client;
use clap::Args;
use dashboard::Token;
use tokio::net::TcpListener;
use tokio::runtime::Builder;

use crate::password::random_key;
use crate::print;

#[derive(Debug, Args)]
pub(crate) struct DashboardArgs {
    /// Address and port of the page
    #[arg(long, value_name = "ADDRESS:PORT", default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, 6785)))]
    pub(crate) address: SocketAddr,
    /// File with the password of the page, created with a random one if it does not exist; required unless the
    /// address is a loopback address [default: a new token in the printed URL]
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
}

pub(crate) fn dashboard(args: &DashboardArgs, socket: &Path) -> Result<()> {
    let address = args.address;
    // Every user of this host can connect to loopback, and the page has the rights of this process.
    let (token, query) = match &args.token_file {
        Some(file) => (token(file)?, String::new()),
        None if address.ip().is_loopback() => {
            let text = random_key()?;
            (
                Token::parse(&text).context("the new token is too short")?,
                format!("?token={text}"),
            )
        }
        None => bail!("{address} is reachable from other hosts: add --token-file FILE"),
    };
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.context("cannot poll sockets")?.block_on(async {
        let listener = TcpListener::bind(address).await;
        let listener = listener
            .with_context(|| format!("cannot listen on {address}; choose another port with --address"))?;
        print::text(&format_args!("http://{}/{query}\n", listener.local_addr()?))?;
        print::notice("serving the page until Ctrl-C");
        dashboard::serve(Client::new(socket), listener, Some(token)).await
    })
}

/// Returns the token in a file, or writes a new one
fn token(path: &Path) -> Result<Token> {
    let created = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    let text = match created {
        Ok(mut file) => {
            let text = random_key()?;
            writeln!(file, "{text}").with_context(|| format!("cannot write {}", path.display()))?;
            print::notice(&format!(
                "wrote a new password to {}; the page asks for it",
                path.display()
            ));
            text
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?
        }
        Err(error) => return Err(error).with_context(|| format!("cannot create {}", path.display())),
    };
    Token::parse(&text)
        .with_context(|| format!("the password in {} has fewer than 16 characters", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_token_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        token(&path).unwrap();
        let written = fs::read_to_string(&path).unwrap();
        token(&path).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), written);
        assert!(written.trim().len() >= 32, "{written}");
    }
}
