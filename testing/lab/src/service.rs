//! A service on a host with its own processes, stopped by a signal.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;

use crate::command::{Background, DEADLINE, run};
use crate::topology::Host;

/// Writes the process id, and joins the cgroup of programs: Docker requires that the parent cgroup has no processes
const START: &str = "echo $$ >\"/run/$0.pid\"
echo $$ >/sys/fs/cgroup/programs/cgroup.procs
log=$1; shift
TMPDIR=/run/tmp exec setpriv --pdeathsig KILL -- \"$@\" >>\"$log\" 2>&1";

/// A running service
#[derive(Debug)]
pub(crate) struct Service {
    host: Host,
    name: &'static str,
    process: Background,
}

impl Service {
    /// Starts the service; its output goes to a file of the host with the suffix `.log`
    pub(crate) fn start(host: &Host, name: &'static str, program: &Path, line: &[&str]) -> Result<Self> {
        let mut command = host.command("sh");
        command
            .args(["-c", START, name])
            .arg(host.files().join(format!("{name}.log")))
            .arg(program)
            .args(line)
            .env("PATH", host.docker().path())
            .env_remove("DOCKER_HOST");
        Ok(Self {
            host: host.clone(),
            name,
            process: Background::start(command)?,
        })
    }

    /// Fails if the service has ended
    pub(crate) fn expect_running(&mut self) -> Result<()> {
        ensure!(self.process.is_running()?, "{} has ended", self.name);
        Ok(())
    }

    /// Sends a signal to the service
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let mut command = self.host.command("sh");
        // By the id that it has among the host's processes.
        command.args(["-c", "kill -s \"$1\" \"$(cat \"/run/$0.pid\")\"", self.name]);
        command.arg(signal.as_str().trim_start_matches("SIG"));
        run(command, DEADLINE)?.ok().map(drop)
    }

    /// Sends a signal and waits for the end of the service
    pub(crate) fn end(self, signal: Signal, deadline: Duration) -> Result<()> {
        self.signal(signal)?;
        let finished = self.process.wait(deadline)?;
        let by_itself = signal != Signal::SIGTERM || finished.status.success();
        ensure!(by_itself, "{} did not stop properly: {finished}", self.name);
        Ok(())
    }
}
