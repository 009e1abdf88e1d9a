//! Docker as a systemd unit on a host of the lab.

use std::fs;

use anyhow::{Context as _, Result};
use lab::docker::{IMAGE, make_image};
use lab::topology::Host;

use crate::systemd::machine::Machine;

/// Docker's options for a disk in memory, on a system without a bus
const OPTIONS: &str =
    "DOCKER_OPTS=\"--storage-driver=vfs --exec-opt=native.cgroupdriver=cgroupfs --log-level=warn\"\n";

/// Installs Debian's units with options for this machine
pub(super) fn install_docker(host: &Host, machine: &Machine) -> Result<()> {
    host.docker().expect()?;
    let options = Machine::disk(host, "etc/default");
    fs::create_dir_all(&options)?;
    fs::write(options.join("docker"), OPTIONS)?;
    let own = Machine::disk(host, "etc/systemd/system/docker.service.d");
    fs::create_dir_all(&own)?;
    let path = host.docker().path();
    let path = path.to_str().context("a PATH that is not UTF-8")?;
    let dockerd = host.docker().program("dockerd");
    let dockerd = dockerd.display();
    fs::write(
        own.join("lab.conf"),
        format!(
            "[Service]\nEnvironment=PATH={path}\nExecStart=\n\
             ExecStart={dockerd} -H fd:// --containerd=/run/containerd/containerd.sock $DOCKER_OPTS\n"
        ),
    )?;
    machine.output(&["systemctl", "daemon-reload"]).map(drop)
}

/// Imports the image of busybox into the running Docker
pub(super) fn import_image(host: &Host, machine: &Machine) -> Result<()> {
    let directory = host.files().join("docker");
    fs::create_dir_all(&directory)?;
    make_image(&directory)?;
    fs::copy(
        directory.join("image.tar"),
        Machine::disk(host, "var/lib/image.tar"),
    )?;
    let import = ["docker", "import", "/var/lib/image.tar", IMAGE];
    machine.output(&import).map(drop)
}
