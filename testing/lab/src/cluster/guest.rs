//! A node in a virtual machine, whose stock kernel has Open vSwitch and IPVS.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::{Cluster, node};
use crate::command::Background;
use crate::download::downloaded;
use crate::inside;
use crate::requirement::Skip;
use crate::topology::Host;

/// Time limit for a change of the cluster, with an emulated processor
pub(super) const PATIENCE: Duration = Duration::from_secs(1200);

/// Port of the guest's shell
const COMMANDS: u16 = 2323;

/// Last line of a script that has succeeded
const SUCCESS: &str = "@@success@@\n";

/// The virtual machine; it ends on drop
#[derive(Debug)]
pub(super) struct Guest {
    pub(super) host: Host,
    _qemu: Background,
}

impl Guest {
    pub(super) fn start(cluster: &Cluster, host: &Host) -> Result<Self> {
        let kernel = downloaded("WEAVE_NODE_KERNEL", "kernels/bookworm").filter(|it| it.exists());
        let kernel = kernel
            .ok_or_else(|| Skip("Debian's kernel is not downloaded; cargo xtask test does it".into()))?;
        fs::write(host.files().join("boot.sh"), inside::SCRIPT)?;
        fs::write(host.files().join("node.sh"), node::SCRIPT)?;
        let mut command = host.namespace().tied_command("sh");
        command.args(["-e", "-c", include_str!("guest.sh")]);
        node::set_variables(&mut command, cluster, host)?;
        command
            .env("KERNEL", kernel)
            .env("COMMANDS", COMMANDS.to_string());
        command.env("LEG", host.leg_towards(&cluster.control)?.device);
        command.env("ROUTER", cluster.control.address_for(host)?.to_string());
        Ok(Self {
            host: host.clone(),
            _qemu: Background::start(command)?,
        })
    }

    /// Runs a shell script there, from this host; returns its output
    pub(super) fn sh(&self, from: &Host, script: &str) -> Result<String> {
        let address = (self.host.address()?, COMMANDS);
        let mut shell = from.namespace().enter(|| Ok(TcpStream::connect(address)?))?;
        shell.set_read_timeout(Some(super::PATIENCE))?;
        write!(
            shell,
            "exec 2>&1; set -e; {{\n{script}\n}} </dev/null\necho {SUCCESS}"
        )?;
        shell.shutdown(Shutdown::Write)?;
        let mut printed = String::new();
        shell.read_to_string(&mut printed)?;
        let output = printed.strip_suffix(SUCCESS).map(str::to_owned);
        output.with_context(|| format!("`{script}` has failed on {}: {printed}", self.host))
    }
}
