//! Real programs in two pods: nginx with wrk, redis with its benchmark, and iperf3.

use std::fs;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use lab::command::Background;
use lab::topology::Container;
use lab::wait::{PATIENCE, wait_until};

use super::clock;
use super::network::Network;
use super::sampling::{Load, Work};
use super::shape::{Application, Destination};
use crate::machine::field;

/// Script of wrk for two requests a second on each connection, so that one core serves all layouts
const PACE: &str = "function delay() return math.random(250, 750) end";
const PAGE_BYTES: usize = 600;
/// The state of a listening socket in /proc/net/tcp6
const LISTENING: &str = " 0A ";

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
            Application::Iperf { .. } => format!("iperf3 --server --port {port} --interval 0"),
        })?;
        wait_until("the server answers", PATIENCE, || {
            Ok(served(application, &server, &statistics).is_ok())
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
            Application::Iperf { streams } => {
                format!(
                    "iperf3 --client {target} --port {port} --parallel {streams} --time 3600 --interval 0"
                )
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
            requests: served(self.application, &self.server, &self.statistics)?,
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

/// Returns the number of requests that a server has answered; for iperf3, the megabytes that its pod has received
fn served(application: Application, server: &Background, statistics: &Path) -> Result<f64> {
    let ask = |question: &str| {
        let mut stream = UnixStream::connect(statistics)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(question.as_bytes())?;
        std::io::read_to_string(stream)
    };
    let number = |word: Option<&str>| anyhow::Ok(word.context("the server tells no number")?.parse::<f64>()?);
    match application {
        Application::Nginx => {
            let text = ask("GET / HTTP/1.0\r\n\r\n")?;
            // "server accepts handled requests" is followed by these three numbers.
            number(
                text.split_whitespace()
                    .skip_while(|word| *word != "requests")
                    .nth(3),
            )
        }
        Application::Redis => number(field(&ask("INFO stats\r\nQUIT\r\n")?, "total_commands_processed")),
        Application::Iperf { .. } => {
            let of_pod = |file| fs::read_to_string(format!("/proc/{}/net/{file}", server.pid()));
            ensure!(of_pod("tcp6")?.contains(LISTENING), "iperf3 does not listen");
            let devices = of_pod("dev")?;
            let counters = field(&devices, Container::INTERFACE).unwrap_or_default();
            Ok(number(counters.split_whitespace().next())? / 1e6)
        }
    }
}
