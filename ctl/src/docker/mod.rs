//! Commands for Docker containers and Docker's clients.
//!
//! Requests to Docker use its own client, `docker`, which knows the address of Docker.

mod container;
mod environment;
mod files;
mod network;
mod proxy;
mod remote;
mod run;

pub(crate) use self::container::{DockerContainer, find, ids_by_mac};
pub(crate) use self::environment::{EnvArgs, config, dns_args, dns_for_containers, env};
pub(crate) use self::network::{remove as remove_networks, report as report_networks};
pub(crate) use self::proxy::{NoProxy, ProxyArgs, connect, listen_addresses, proxy_addresses};
pub(crate) use self::remote::remote;
pub(crate) use self::run::{RunArgs, run};

/// Docker's client
pub(crate) const CLIENT: &str = "docker";

/// Default socket of Docker
pub(crate) const SOCKET: &str = "/var/run/docker.sock";

/// Returns the output of Docker's client, or its error message
pub(crate) fn docker(line: &[&str]) -> Result<String, String> {
    crate::process::output(CLIENT, line)
}
