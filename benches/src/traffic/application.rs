//! Real programs in two pods: nginx with wrk, and redis with its benchmark.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use lab::command::Background;
use lab::wait::{PATIENCE, wait_until};

use super::clock;
use super::network::Network;
use super::sampling::{Load, Work};
use super::shape::{Application, Destination};

/// Script of wrk for two requests a second on each connection, so that one core serves all layouts
const PACE: &str = "function delay() return math.random(250, 750) end";
const PAGE_BYTES: usize = 600;

/// A running server and its client
pub(super) struct Programs {
    application: Application,
    client: Background,
    server: Background,
    /// Unix socket on which the server tells its number of requests
    statistics: PathBuf,
}

impl Programs {
    pub(super) fn start(
        network: &Network,
        destination: Destination,
        application: Application,
        port: u16,
    ) -> Result<Self> {
        let pair = network.pair(destination, 0);
        let target = pair.target;
        let base = format!("{}/{port}", network.nodes[0].files().display());
        let statistics = PathBuf::from(format!("{base}.sock"));
        let server = pair.server.start(&match application {
            Application::Nginx => {
                fs::write(format!("{base}.conf"), nginx_configuration(&base, port))?;
                format!("nginx -e stderr -c {base}.conf")
            }
            Application::Redis => {
                fs::write(format!("{base}.conf"), "save \"\"\nprotected-mode no\n")?;
                format!("redis-server {base}.conf --port {port} --unixsocket {base}.sock")
            }
        })?;
        wait_until("the server answers", PATIENCE, || {
            Ok(served(application, &statistics).is_ok())
        })
        .with_context(|| server.complained())?;
        let client = pair.client.start(&match application {
            Application::Nginx => {
                fs::write(format!("{base}.lua"), PACE)?;
                format!("wrk -t 1 -c 1000 -d 1h -s {base}.lua http://{target}:{port}/")
            }
            Application::Redis => {
                format!("redis-benchmark -h {target} -p {port} -c 50 -n 100000000 -t set -q")
            }
        })?;
        Ok(Self {
            application,
            client,
            server,
            statistics,
        })
    }
}

impl Load for Programs {
    fn tick(&mut self) -> Result<()> {
        ensure!(
            self.client.is_running()?,
            "the client has ended: {}",
            self.client.complained()
        );
        Ok(())
    }

    fn work(&mut self) -> Result<Work> {
        let pids = [self.client.pid(), self.server.pid()].map(u32::cast_signed);
        Ok(Work {
            requests: served(self.application, &self.statistics)?,
            nanoseconds: clock::of_processes(&pids)?,
        })
    }
}

fn nginx_configuration(base: &str, port: u16) -> String {
    let page = "x".repeat(PAGE_BYTES);
    format!(
        "daemon off; master_process off; pid {base}.pid;
        events {{ worker_connections 4000; }}
        http {{
            access_log off; keepalive_requests 100000000;
            server {{ listen {port} backlog=4000; return 200 {page}; }}
            server {{ listen unix:{base}.sock; location / {{ stub_status; }} }}
        }}"
    )
}

/// Returns the number of requests that a server has answered
fn served(application: Application, statistics: &Path) -> Result<f64> {
    let mut stream = UnixStream::connect(statistics)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(match application {
        Application::Nginx => "GET / HTTP/1.0\r\n\r\n".as_bytes(),
        Application::Redis => "INFO stats\r\nQUIT\r\n".as_bytes(),
    })?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let count = match application {
        // "server accepts handled requests" is followed by these three numbers.
        Application::Nginx => text
            .split_whitespace()
            .skip_while(|word| *word != "requests")
            .nth(3),
        Application::Redis => crate::machine::field(&text, "total_commands_processed"),
    };
    Ok(count
        .with_context(|| format!("no number of requests in {text:?}"))?
        .parse()?)
}
