//! Start and stop of weave-docker.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Child;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api::DockerHost;
use options::{DockerArgs, Layer, Source};
use service::handover::Offer;

use super::docker_settings::Docker;
use super::files::Replaced;
use super::launch_files::WEAVE_DOCKER;
use super::log::Log;
use super::record::{DOCKER_FLAGS, FILE_FLAGS, environment};
use super::{find_agent, start, systemd};
use crate::conf;
use crate::docker::{connect, listen_addresses};
use crate::process::{self, Process, wait_until};

const PROGRAM: &str = "weave-docker";
/// Default socket of the network driver
const PLUGIN: &str = "/run/docker/plugins/weave.sock";
const LOG_FILE: &str = "/var/log/weave-docker.log";
/// Time limit of a start
const LIMIT: Duration = Duration::from_secs(10);

impl Docker {
    /// Starts weave-docker, or restarts it if it runs with other options; returns the result as text
    ///
    /// A restart closes ports that an earlier launch opened. Without Docker, weave-docker waits for it.
    pub(super) fn start(
        &self,
        by_systemd: bool,
        restart: bool,
        log_file: Option<&Path>,
    ) -> Result<Option<String>> {
        let docker = self.args.options.docker();
        let has_docker = connect(&docker).is_ok();
        let use_it = match has_docker {
            true => "to use it: eval $(weavectl env)".to_owned(),
            false => format!("it waits for Docker at {docker}"),
        };
        let running = running().or_else(|| process::find_running(PROGRAM, &self.args.socket.socket));
        let has_same_options = |running: &Process| match running.arguments() {
            // In a container, /proc may not show the arguments.
            None => self.serves(),
            Some(arguments) => self.has_flags(&arguments) && self.has_variables(running),
        };
        if running.as_ref().is_some_and(has_same_options) {
            if let Some(hang) = find_agent(&self.args.socket.socket).and_then(|agent| agent.hang()) {
                bail!("weave-docker {hang}");
            }
            return Ok(Some(format!("weave-docker is already running; {use_it}")));
        }
        let result = match running {
            Some(_) => "weave-docker was restarted with the flags of this launch",
            None => "weave-docker is running",
        };
        let _held_sockets = running.as_ref().map(end_for_restart).transpose()?;
        let environment = environment(DOCKER_FLAGS, &self.flags, &self.variables);
        if by_systemd && systemd::has_docker() {
            // The unit uses the group docker, which the package of Docker creates.
            if !has_docker && !self.is_needed {
                if !restart {
                    WEAVE_DOCKER.remove(&self.args.socket.socket)?;
                    let text = "weave-docker was not started: Docker is not running, and --no-restart excludes a later \
                    start by systemd";
                    return Ok(Some(text.to_owned()));
                }
                systemd::prepare_docker(&environment, restart)?;
                return Ok(Some("weave-docker will start with Docker".to_owned()));
            }
            systemd::start_docker(&environment, restart)?;
            return Ok(Some(format!("{result}; {use_it}")));
        }
        let Some(program) = process::find_program(PROGRAM)? else {
            ensure!(
                !self.is_needed,
                "{PROGRAM} is neither beside weavectl nor in PATH; is it installed?"
            );
            let text =
                "weave-docker is not installed: attach Docker containers manually with weavectl attach";
            return Ok(has_docker.then(|| text.to_owned()));
        };
        let next_to = |log: &Path| log.with_file_name("weave-docker.log");
        let log = log_file.map_or_else(|| LOG_FILE.into(), next_to);
        let note = WEAVE_DOCKER.note(&environment)?;
        let output = Log::file(log.clone());
        let started = start::detached(&program, &self.flags, &log, &self.variables);
        match started.and_then(|mut child| self.wait(&mut child, &output).map(|()| child.id())) {
            Ok(pid) => Ok(Some(format!("{result} (pid {pid}); {use_it}"))),
            Err(error) => {
                note.into_iter().for_each(Replaced::restore);
                Err(error)
            }
        }
    }

    /// Returns true if these arguments mean the same as the flags of this launch
    fn has_flags(&self, arguments: &[String]) -> bool {
        let normal = |flags: &[String]| {
            let flags = Layer::from_args::<DockerArgs>(flags, &Source::Flag).ok()?;
            let args: DockerArgs = flags.over(conf::file().settings()).parse().ok()?;
            args.to_args().ok()
        };
        normal(arguments) == normal(&self.flags)
    }

    /// Returns true if the process started with the present settings of the configuration file
    fn has_variables(&self, running: &Process) -> bool {
        let mut from_file = self.variables.iter().filter(|(name, _value)| *name == FILE_FLAGS);
        from_file.all(|(name, value)| running.variable(name).unwrap_or_default() == *value)
    }

    fn wait(&self, child: &mut Child, log: &Log) -> Result<()> {
        let mut ended = None;
        let serves = wait_until(
            || {
                ended = child.try_wait().ok().flatten();
                ended.is_some() || self.serves()
            },
            LIMIT,
        );
        if let Some(status) = ended {
            let cause = log.last_error().unwrap_or_else(|| status.to_string());
            bail!("weave-docker did not start: {cause} (its log is {log})");
        }
        ensure!(
            serves,
            "weave-docker is not ready after {} s; its log is {log}",
            LIMIT.as_secs()
        );
        Ok(())
    }

    /// Returns true if weave-docker reports all addresses of the proxy, and accepts connections on them
    fn serves(&self) -> bool {
        let addresses = listen_addresses();
        let is_served =
            |host: &DockerHost| addresses.iter().any(|one| one.host == *host) && connect(host).is_ok();
        self.proxies().iter().all(is_served)
    }
}

/// Stops the weave-docker of an earlier launch; returns the result as text
///
/// A weave-docker that was not started by a launch keeps running.
pub(super) fn stop_for_no_docker(socket: &Path) -> Result<Option<String>> {
    if !WEAVE_DOCKER.exist_for(socket) {
        return Ok(None);
    }
    let weave_docker = running_for(socket);
    WEAVE_DOCKER.remove(socket)?;
    end_for_good(weave_docker.as_ref())?;
    Ok(Some(
        "weave-docker from an earlier launch was stopped because of --no-docker".to_owned(),
    ))
}

/// Stops the weave-docker of the weaved behind this socket, disables its unit, and removes its Docker networks
pub(crate) fn end(socket: &Path) -> Result<()> {
    let weave_docker = running_for(socket);
    if weave_docker.is_some() {
        crate::docker::remove_networks();
    } else if WEAVE_DOCKER.exist_for(socket) {
        crate::docker::report_networks();
    }
    WEAVE_DOCKER.remove(socket)?;
    end_for_good(weave_docker.as_ref())
}

/// Stops the weave-docker of the weaved behind this socket for a restart; the result holds its sockets
pub(super) fn stop(socket: &Path) -> Result<Option<Offer>> {
    running_for(socket).as_ref().map_or(Ok(None), end_for_restart)
}

/// Holds the proxy's sockets for the next weave-docker, since containers may have mounted them
fn end_for_restart(weave_docker: &Process) -> Result<Option<Offer>> {
    let held = Offer::hold(Path::new(api::DEFAULT_DOCKER_SOCKET)).ok();
    weave_docker.end(LIMIT)?;
    Ok(held)
}

/// Also removes the proxy's socket, which a unit leaves for a restart
fn end_for_good(weave_docker: Option<&Process>) -> Result<()> {
    weave_docker.map_or(Ok(()), |weave_docker| weave_docker.end(LIMIT))?;
    let proxy = Path::new(api::DEFAULT_DOCKER_SOCKET);
    for socket in service::handover::sockets(proxy)
        .into_iter()
        .chain([proxy.to_owned()])
    {
        if UnixStream::connect(&socket)
            .is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
        {
            let _ends_with_the_next_boot = std::fs::remove_file(socket);
        }
    }
    Ok(())
}

/// Returns the weave-docker that uses the weaved behind this socket
pub(super) fn running_for(socket: &Path) -> Option<Process> {
    // In a container, /proc may not show the arguments.
    let uses_socket = |one: &Process| match one.arguments() {
        Some(_) => one.uses(socket),
        None => socket == conf::socket(),
    };
    running()
        .filter(uses_socket)
        .or_else(|| process::find_running(PROGRAM, socket))
}

/// Returns the running weave-docker of this host
fn running() -> Option<Process> {
    let sockets = listen_addresses().into_iter().filter_map(|one| match one.host {
        DockerHost::Unix(path) => Some(path),
        DockerHost::Tcp { .. } => None,
    });
    let defaults = [api::DEFAULT_DOCKER_SOCKET, PLUGIN].map(Into::into);
    sockets.chain(defaults).find_map(|socket| {
        let stream = UnixStream::connect(socket).ok()?;
        let process = process::peer_process(&stream).ok();
        process.filter(|one| one.is_named(PROGRAM))
    })
}
