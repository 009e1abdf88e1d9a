//! Commands for Docker containers and Docker's clients.
//!
//! Requests to Docker use its own client, `docker`, which knows the address of Docker.

mod container;
mod environment;
mod files;
mod labels;
mod network;
mod proxy;
mod remote;
mod run;

use std::io;
use std::process::Output;
use std::time::Duration;

pub(crate) use self::container::{DockerContainer, find, ids_by_mac};
pub(crate) use self::environment::{EnvArgs, config, dns_args, dns_for_containers, env};
pub(crate) use self::network::{remove as remove_networks, report as report_networks};
pub(crate) use self::proxy::{NoProxy, ProxyArgs, connect, listen_addresses, proxy_addresses};
pub(crate) use self::remote::remote;
pub(crate) use self::run::{RunArgs, run};
use crate::process;

/// Docker's client
pub(crate) const CLIENT: &str = "docker";

/// Default socket of Docker
pub(crate) const SOCKET: &str = "/var/run/docker.sock";

/// Time limit for a request to Docker, whose client has none; an inspection waits while its container starts
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the output of Docker's client, or its error message
pub(crate) fn docker(line: &[&str]) -> Result<String, String> {
    process::text_of(CLIENT, run_client(line))
}

/// Runs Docker's client for a request that should be short
fn run_client(line: &[&str]) -> io::Result<Output> {
    match process::run_within(CLIENT, line, TIMEOUT) {
        Err(error) if error.kind() == io::ErrorKind::TimedOut => {
            let seconds = TIMEOUT.as_secs();
            let text = format!("no response within {seconds} s; weavectl status names what hangs");
            Err(io::Error::new(error.kind(), text))
        }
        finished => finished,
    }
}
