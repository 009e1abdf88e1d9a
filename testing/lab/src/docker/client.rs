//! The command line of Docker.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use crate::command::{Background, Finished, run};
use crate::topology::{Container, Host};

/// Time limit; starting many containers is slow
const DEADLINE: Duration = Duration::from_secs(180);

/// `docker` on a host, with one of its sockets
#[derive(Debug, Clone)]
pub struct Client {
    host: Host,
    program: PathBuf,
    socket: &'static str,
}

impl Client {
    pub(super) fn of(host: &Host, socket: &'static str) -> Self {
        Self {
            host: host.clone(),
            program: host.docker().own_client().unwrap_or_else(|| "docker".into()),
            socket,
        }
    }

    /// Returns the major and minor version of dockerd
    pub fn server_version(&self) -> Result<(u32, u32)> {
        let version = self.output(&["version", "--format={{.Server.Version}}"])?;
        let mut numbers = version.trim().split('.').map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Ok((major, minor)),
            _other => bail!("Docker has the version {version}"),
        }
    }

    /// Selects another version of the program
    #[must_use]
    pub fn version(&self, program: &Path) -> Self {
        Self {
            program: program.to_owned(),
            ..self.clone()
        }
    }

    /// Returns the command, for programs that need more than one word
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.host.command(&self.program);
        command.args(arguments);
        self.environment(&mut command);
        command
    }

    /// Returns a command for another client of the same Docker socket
    pub fn another(&self, program: &str) -> Command {
        let mut command = self.host.command(program);
        command
            .env("DOCKER_HOST", self.socket)
            .env_remove("DOCKER_CONFIG")
            .env_remove("DOCKER_CONTEXT")
            .env_remove("DOCKER_TLS_VERIFY");
        command
    }

    /// Runs a shell script to completion, with this program as `$docker`
    pub fn script(&self, script: &str) -> Result<Finished> {
        let mut command = self.host.command("sh");
        command
            .args(["-e", "-x", "-c", script])
            .env("docker", &self.program);
        self.environment(&mut command);
        run(command, DEADLINE)
    }

    fn environment(&self, command: &mut Command) {
        command
            .env("DOCKER_HOST", self.socket)
            .env("DOCKER_CONFIG", self.host.files().join("docker/config"))
            .env_remove("DOCKER_CONTEXT")
            .env_remove("DOCKER_TLS_VERIFY");
    }

    /// Runs the program to completion
    pub fn run(&self, arguments: &[&str]) -> Result<Finished> {
        run(self.command(arguments), DEADLINE)
    }

    /// Like [`Self::run`], but fails unless the program succeeds; returns its output
    pub fn output(&self, arguments: &[&str]) -> Result<String> {
        self.run(arguments)?.ok()
    }

    /// Starts the program in the background
    pub fn start(&self, arguments: &[&str]) -> Result<Background> {
        Background::start(self.command(arguments))
    }

    /// Starts a container that sleeps, with these options
    pub fn sleeper(&self, name: &str, options: &[&str]) -> Result<()> {
        let line = [
            &["run", "-d", "--name", name],
            options,
            &[super::IMAGE, "sleep", "1000000"],
        ];
        self.output(&line.concat()).map(drop)
    }

    /// Creates a network of weave's driver
    pub fn network(&self, name: &str, subnet: &str) -> Result<()> {
        let line = ["network", "create", "-d", "weave", "--subnet", subnet, name];
        self.output(&line).map(drop)
    }

    /// Removes containers
    pub fn remove(&self, names: &[&str]) -> Result<()> {
        self.output(&[&["rm", "-f"], names].concat()).map(drop)
    }

    /// Runs a program in a container and returns its output
    pub fn exec(&self, container: &str, line: &[&str]) -> Result<String> {
        self.output(&[&["exec", container], line].concat())
    }

    /// Returns the output of `docker inspect`
    pub fn inspect(&self, container: &str) -> Result<Value> {
        let text = self.output(&["inspect", container])?;
        let list: Value = serde_json::from_str(&text).context("docker inspect is not JSON")?;
        let found = list.get(0).cloned();
        found.with_context(|| format!("docker inspect {container} printed {text}"))
    }

    /// Returns the process id of a container, as seen on its host
    pub fn pid(&self, container: &str) -> Result<u64> {
        let state = self.inspect(container)?;
        let pid = state["State"]["Pid"].as_u64();
        let pid = pid.filter(|pid| *pid > 0);
        pid.with_context(|| format!("{container} has no process: {}", state["State"]))
    }

    /// Kills the process of a container and returns its id
    pub fn kill_process(&self, container: &str) -> Result<u64> {
        let pid = self.pid(container)?;
        let mut command = self.host.command("kill");
        command.args(["-9", &pid.to_string()]);
        run(command, DEADLINE)?.ok()?;
        Ok(pid)
    }

    /// Returns the output of `ip -j address` in a container, for all interfaces
    pub fn links(&self, container: &str) -> Result<Vec<Value>> {
        let mut command = self.host.command("nsenter");
        command
            .arg(format!("--target={}", self.pid(container)?))
            .args(["--net", "--", "ip", "-j", "address"]);
        let text = run(command, DEADLINE)?.ok()?;
        serde_json::from_str(&text).context("ip -j is not JSON")
    }

    /// Returns the addresses of a container's interface on the network, from the kernel; fails without such an
    /// interface
    pub fn addresses(&self, container: &str) -> Result<Vec<(Ipv4Addr, u8)>> {
        let all = self.links(container)?;
        let ours = |link: &&Value| {
            let name = link["ifname"].as_str().unwrap_or_default();
            name.starts_with(Container::INTERFACE)
        };
        let link = all.iter().find(ours);
        let link = link.with_context(|| format!("{container} is not on the network: {all:?}"))?;
        let infos = link["addr_info"].as_array().context("no addresses")?;
        let of_version_4 = infos.iter().filter(|info| info["family"] == "inet");
        of_version_4
            .map(|info| {
                let address = info["local"].as_str().context("no address")?.parse()?;
                let length = info["prefixlen"].as_u64().context("no length")?;
                Ok((address, u8::try_from(length)?))
            })
            .collect()
    }

    /// Returns the only address of a container on the network
    pub fn address(&self, container: &str) -> Result<Ipv4Addr> {
        let all = self.addresses(container)?;
        ensure!(all.len() == 1, "{container} has {all:?}");
        let first = all.first().map(|(address, _length)| *address);
        first.with_context(|| format!("{container} has no address"))
    }

    /// Returns the interfaces in a container, except `lo`
    pub fn interfaces(&self, container: &str) -> Result<Vec<String>> {
        let listed = self.exec(container, &["ls", "/sys/class/net"])?;
        let all = listed.split_whitespace().filter(|name| *name != "lo");
        Ok(all.map(str::to_owned).collect())
    }

    /// Pings from a container; fails unless every request is answered
    pub fn ping(&self, container: &str, target: &str) -> Result<()> {
        let line = ["ping", "-c1", "-W30", target];
        let printed = self.exec(container, &line)?;
        ensure!(printed.contains(" 0% packet loss"), "{printed}");
        Ok(())
    }
}
