//! The process of a weaved, as the kernel sees it.

use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;

use crate::namespace::{has_ended, status_field};
use crate::topology::Host;
use crate::wait::{PATIENCE, wait_until};

impl Host {
    /// Returns the process id of weaved, from the kernel's credentials of the socket
    pub fn weaved_pid(&self) -> Result<i32> {
        let stream = UnixStream::connect(self.socket()).context("weaved does not listen")?;
        Ok(getsockopt(&stream.as_fd(), PeerCredentials)?.pid())
    }

    /// Sends a signal to weaved, which may be stopped
    pub fn signal_weaved(&self, signal: Signal) -> Result<()> {
        kill(Pid::from_raw(self.weaved_pid()?), signal)
            .with_context(|| format!("{signal} to the weaved of {self}"))
    }

    /// Returns the resident memory of weaved, in kB
    pub fn weaved_kilobytes(&self) -> Result<u64> {
        self.weaved_memory("VmRSS:")
    }

    /// Returns the peak resident memory of weaved, in kB
    pub fn weaved_peak_kilobytes(&self) -> Result<u64> {
        self.weaved_memory("VmHWM:")
    }

    fn weaved_memory(&self, field: &str) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.weaved_pid()?))?;
        let size = status_field(&status, field).with_context(|| format!("no {field}"))?;
        let number = size.trim_end_matches(" kB");
        number.parse().with_context(|| format!("{field} is not a number"))
    }

    /// Kills weaved, and waits for its end
    pub fn kill_weaved(&self) -> Result<()> {
        let pid = self.weaved_pid()?;
        ensure!(
            self.namespace()
                .processes()?
                .iter()
                .any(|process| process.pid == pid),
            "weaved {pid} is not in the namespace of {self}"
        );
        kill(Pid::from_raw(pid), Signal::SIGKILL)?;
        wait_until("weaved is gone", PATIENCE, || Ok(has_ended(pid)))?;
        Ok(())
    }

    /// Deletes the VXLAN devices of an ended weaved: peers keep a host for as long as its kernel forwards
    pub fn end_forwarding(&self) -> Result<()> {
        let devices = self.namespace().devices()?;
        let mut tunnels = devices.iter().filter(|name| name.starts_with("vx"));
        tunnels.try_for_each(|name| self.namespace().ip(&["link", "delete", name]).map(drop))
    }
}
