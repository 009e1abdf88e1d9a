//! Separate mounts, processes and cgroups of a host, in addition to its network.

use std::ffi::OsStr;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::Background;

/// Time limit for the end of the last process
const ENDING: Duration = Duration::from_secs(10);

/// Processes of a host with more than its own network; all of them end on drop
#[derive(Debug)]
pub(crate) struct Inside {
    /// First process, as seen by this program; its end ends all others
    first: i32,
    /// Ends the first process by its own end
    namespaces: Option<Background>,
}

impl Inside {
    /// Lock of this process, and the first process
    pub(crate) fn new(namespaces: Background, first: i32) -> Self {
        Self {
            first,
            namespaces: Some(namespaces),
        }
    }

    /// Returns a command that runs there
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--target={}", self.first))
            .args(["--net", "--mount", "--pid", "--cgroup", "--"])
            .arg(program);
        command
    }
}

impl Drop for Inside {
    fn drop(&mut self) {
        // From within, so that each process is still waited for by its parent.
        kill(Pid::from_raw(self.first), Signal::SIGKILL).ok();
        if let Some(namespaces) = self.namespaces.take() {
            namespaces.wait(ENDING).ok();
        }
    }
}
