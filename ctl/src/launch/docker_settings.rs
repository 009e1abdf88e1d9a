//! Command line of weave-docker.

use std::path::Path;

use anyhow::Result;
use api::DockerHost;
use clap::Args;
use options::{DockerArgs, DockerOptions, Layer, LogOptions, SocketOption, Source, Value};

use super::docker::running_for;
use super::launch_files::WEAVE_DOCKER;
use crate::conf;

/// Environment variables with their values
pub(super) type Variables = Vec<(&'static str, String)>;

/// Options of `launch` for weave-docker
#[derive(Debug, Args)]
pub(crate) struct DockerLaunchOptions {
    #[command(flatten)]
    pub(super) options: DockerOptions,
    /// Do not start weave-docker, and stop the weave-docker that an earlier launch started
    #[arg(long, conflicts_with = "docker", help_heading = "Docker")]
    no_docker: bool,
}

/// weave-docker with its command line
#[derive(Debug)]
pub(super) struct Docker {
    /// Its options from all sources
    pub(super) args: DockerArgs,
    pub(super) flags: Vec<String>,
    pub(super) variables: Variables,
    /// The user named the address of Docker, so weave-docker must start
    pub(super) is_needed: bool,
}

impl Docker {
    /// Returns none with --no-docker
    pub(super) fn new(
        launch: DockerLaunchOptions,
        log: LogOptions,
        socket: SocketOption,
        flags: Vec<String>,
        variables: Variables,
    ) -> Result<Option<Self>> {
        if launch.no_docker {
            return Ok(None);
        }
        let options = launch.options;
        options.tls_files()?;
        options.hostname_policy()?;
        let args = DockerArgs {
            options,
            dns_domain: None,
            dns_server: None,
            log,
            socket,
        };
        Ok(Some(Self {
            is_needed: flags.iter().any(|flag| flag.starts_with("--docker=")),
            flags,
            variables,
            args,
        }))
    }

    pub(super) fn proxies(&self) -> &[DockerHost] {
        &self.args.options.docker_proxy
    }

    /// Returns a warning for each port of the proxy whose clients need no certificate
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let verifies_clients = self.args.options.tls.tlsverify;
        let is_open = move |host: &&DockerHost| !verifies_clients && matches!(host, DockerHost::Tcp { .. });
        self.proxies().iter().filter(is_open).map(|host| {
            format!(
                "every client that can connect to {host} is root on this host; to require client certificates, launch with \
                --tlsverify"
            )
        })
    }
}

/// Returns true if the running weave-docker, or else that of the last launch, has `--ignore-image-labels`
pub(crate) fn ignores_image_labels(socket: &Path) -> bool {
    let running = running_for(socket);
    let flags = running.as_ref().and_then(|process| process.arguments());
    let flags = flags
        .or_else(|| WEAVE_DOCKER.flags_for(socket))
        .unwrap_or_default();
    let variables = options::variables::<DockerArgs>(&|name| match &running {
        Some(process) => process.variable(name).map(Into::into),
        None => std::env::var_os(name),
    });
    let flags = Layer::from_args::<DockerArgs>(flags, &Source::Flag).unwrap_or_default();
    let settings = flags.over(&variables).over(conf::file().settings());
    settings.value("ignore-image-labels") == Some(&Value::Switch(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn docker(args: &[&str]) -> Result<Option<Docker>> {
        Ok(super::super::testing::settings(args)?.docker)
    }

    #[test]
    fn passes_options_on_to_weave_docker() {
        let args = [
            "--docker=/run/d.sock",
            "-H",
            "/run/p.sock",
            "-H",
            ":12376",
            "--log-level=debug",
        ];
        let docker = docker(&args).unwrap().unwrap();
        assert_eq!(
            docker.flags,
            [
                "--log-level=debug",
                "--docker=unix:///run/d.sock",
                "--docker-proxy=unix:///run/p.sock",
                "--docker-proxy=tcp://0.0.0.0:12376",
            ]
        );
    }

    #[test]
    fn warns_of_ports_without_client_authentication() {
        let tls = ["--tlscacert=/ca", "--tlscert=/cert", "--tlskey=/key"];
        for (mode, count) in [("--tls", 1), ("--tlsverify", 0)] {
            let args = [&["-H", "/run/p.sock", "-H", ":12375", mode][..], &tls].concat();
            let warnings: Vec<String> = docker(&args).unwrap().unwrap().warnings().collect();
            assert_eq!(warnings.len(), count, "{warnings:?}");
            assert!(warnings.iter().all(|line| line.contains("tcp://0.0.0.0:12375")));
        }
    }

    #[test]
    fn reports_invalid_combinations_before_the_start() {
        let tls = ["--tls", "--tlscert=/cert", "--tlskey=/key"];
        let error = docker(&tls).unwrap_err().to_string();
        assert!(error.contains("--docker-proxy tcp://"), "{error}");
        assert!(docker(&["--hostname-match=("]).is_err());
    }

    #[test]
    fn no_docker_starts_nothing() {
        assert!(docker(&["--no-docker"]).unwrap().is_none());
        assert!(docker(&["--no-docker", "--docker=/run/d.sock"]).is_err());
    }
}
