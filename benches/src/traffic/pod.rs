//! A container that is only a network namespace: an emulated guest would take minutes to start programs for hundreds.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use lab::command::Background;
use lab::topology::Container;
use link::{Links, Route};
use nix::sched::{CloneFlags, setns};

use crate::growth::new_namespace;

const TCP_SETTINGS: [(&str, &str); 4] = [
    // Every kernel has it, and it sends nothing from timers, as the pacing of BBR does.
    ("tcp_congestion_control", "reno"),
    // After each pause, TCP would begin with a small window, and may then split messages for good.
    ("tcp_slow_start_after_idle", "0"),
    // One thread is both ends, so a whole message has to fit.
    ("tcp_wmem", "4096 1048576 4194304"),
    ("tcp_rmem", "4096 1048576 4194304"),
];

/// A container; the kernel removes it on drop
pub(super) struct Pod {
    namespace: File,
    pub(super) address: Ipv4Addr,
    pub(super) gateway: Ipv4Addr,
}

impl Pod {
    /// Creates a pod without an interface; nodes and their pods are counted from 0
    pub(super) fn create(node: u8, number: u8) -> Result<Self> {
        Self::with_address(Ipv4Addr::new(10, 32, node + 1, number + 2))
    }

    /// Creates a machine with an address outside the network
    pub(super) fn outsider() -> Result<Self> {
        Self::with_address(Ipv4Addr::new(203, 0, 113, 2))
    }

    fn with_address(address: Ipv4Addr) -> Result<Self> {
        let [first, second, third, _own] = address.octets();
        let pod = Self {
            namespace: new_namespace()?,
            address,
            gateway: Ipv4Addr::new(first, second, third, 1),
        };
        pod.enter(|| {
            for (name, value) in TCP_SETTINGS {
                fs::write(format!("/proc/sys/net/ipv4/{name}"), value).context(name)?;
            }
            Ok(())
        })?;
        Ok(pod)
    }

    /// Returns the path by which other programs open the namespace
    pub(super) fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.namespace.as_raw_fd())
    }

    /// Gives the interface its address, unless it has it, and a default route
    pub(super) fn configure(&self, prefix_length: u8) -> Result<()> {
        let links = self.enter(|| Ok(Links::open()?))?;
        let name = Container::INTERFACE.parse()?;
        let address = format!("{}/{prefix_length}", self.address).parse()?;
        let default_route = Route {
            destination: "0.0.0.0/0".parse()?,
            gateway: Some(self.gateway.into()),
            metric: 0,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        runtime.block_on(async {
            links.add_address(&name, address).await?;
            links.ensure_up(&name).await?;
            let index = links.index(&name).await?.context("the pod has no interface")?;
            links.add_route(index, default_route).await?;
            Ok(())
        })
    }

    /// Runs a function in the pod, on a separate thread
    pub(super) fn enter<T: Send>(&self, act: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        lab::namespace::enter(Path::new(&self.path()), act)
    }

    /// Moves the calling thread into the pod, where it stays
    pub(super) fn move_in(&self) -> Result<()> {
        Ok(setns(&self.namespace, CloneFlags::CLONE_NEWNET)?)
    }

    /// Starts a command line without quotes, which ends with the calling thread
    pub(super) fn start(&self, line: &str) -> Result<Background> {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path()));
        command.args(["setpriv", "--pdeathsig", "KILL", "--"]);
        command.args(line.split_whitespace());
        Background::start(command)
    }
}
