//! `why`: whether a container reaches another one, and the cause if it does not.

use std::time::Duration;

use anyhow::Result;
use api::{TraceRequest, routes};
use api_client::ClientError;
use clap::Args;

use crate::completion;
use crate::daemon::Daemon;
use crate::exit::{CannotTell, Undelivered, is_not_found};
use crate::print::{self, Format};
use crate::text;

/// Time limit, for a way with hosts that do not answer
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct WhyArgs {
    /// Container that sends, on any host: its DNS name, pod, id or address
    #[arg(value_name = "FROM", add = completion::names())]
    pub(crate) from: String,
    /// Container that receives, on any host: its DNS name, pod, id or address
    #[arg(value_name = "TO", add = completion::names())]
    pub(crate) to: String,
    /// TCP port to connect to, for example tcp/80
    #[arg(value_name = "tcp/PORT", value_parser = port)]
    pub(crate) port: Option<u16>,
    /// Format of the output
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Text)]
    pub(crate) format: Format,
}

fn port(text: &str) -> Result<u16, String> {
    let port = text.strip_prefix("tcp/").and_then(|port| port.parse().ok());
    port.filter(|port| *port != 0)
        .ok_or_else(|| "expected tcp/PORT, for example tcp/80".to_owned())
}

pub(crate) fn why(args: &WhyArgs, daemon: &Daemon) -> Result<()> {
    let request = TraceRequest {
        from: args.from.clone(),
        to: args.to.clone(),
        tcp_port: args.port,
    };
    let trace = daemon
        .with_timeout(TIMEOUT)?
        .call_with(&routes::TRACE, &request)
        .map_err(cannot_tell)?;
    print::answer(&trace, args.format, text::Trace)?;
    match trace.delivered {
        Some(true) => Ok(()),
        Some(false) => Err(Undelivered.into()),
        None => Err(CannotTell.into()),
    }
}

/// Keeps a failed request from having the exit status of a lost probe
fn cannot_tell(error: ClientError) -> anyhow::Error {
    let error = anyhow::Error::from(error);
    match is_not_found(&error) {
        true => error,
        false => error.context(CannotTell),
    }
}
