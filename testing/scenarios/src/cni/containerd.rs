//! containerd with the files of `weavectl cni install`.

use anyhow::{Result, ensure};
use lab::docker::Docker;
use lab::topology::Lab;
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{PRIVATE, REFERENCE, host_ends};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "cni-containerd",
    "after weavectl cni install, a container of ctr run --cni reaches one of Docker on another host by name",
    act,
);

/// The containerd of the host's Docker, whose cgroups may have no controllers
const CTR: &str = "ctr --address /run/docker/containerd/containerd.sock run --cni --rm --cpu-shares=0 --rootfs /run/root c1 /busybox";

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let [_containerd, mut docker] = Docker::boot([&host1, &host2])?;
    launch_mesh(&[&host1, &host2], &Launch::plain(), usual_path())?;
    docker.start_agent(&[])?;
    docker.proxied().sleeper("web", &[])?;
    let web = docker.proxied().address("web")?;
    host1.sh(&format!(
        "{PRIVATE}; ln -s {REFERENCE}/portmap {REFERENCE}/bandwidth /opt/cni/bin/"
    ))?;
    host1.ctl(&["cni", "install", r#"--set=socket="/run/other.sock""#])?;
    host1.sh("grep /run/other.sock /etc/cni/net.d/10-weave.conflist")?;
    for _again in 0..2 {
        host1.ctl(&["cni", "install"])?;
    }
    let chain = host1.sh("grep -o '\"type\": .*' /etc/cni/net.d/10-weave.conflist")?;
    ensure!(chain.lines().count() == 3, "the plugins are {chain}");

    let script = "set -e; set -- $(/busybox ip route | /busybox grep ^default); \
                  /busybox timeout 60 /busybox sh -c \"until /busybox nslookup -type=a web.weave.local $3; do :; done\"";
    let printed = host1.sh(&format!("{CTR} sh -c '{script}; /busybox ping -c1 -W30 {web}'"))?;
    ensure!(printed.contains(&format!("Address: {web}")), "{printed}");
    ensure!(host_ends(&host1)?.is_empty(), "the container has left a device");

    // A read-only directory with the right files needs no change, and the real loopback replaces only its stand-in.
    host1.sh("mount -o remount,ro /opt")?;
    host1.ctl(&["cni", "install"])?;
    host1.sh(&format!(
        "mount -o remount,rw /opt; test ! -L /opt/cni/bin/loopback; cp {REFERENCE}/loopback /opt/cni/bin/"
    ))?;
    host1.ctl(&["cni", "install"])?;

    host1.ctl(&["cni", "uninstall"])?;
    host1.sh(&format!("cmp {REFERENCE}/loopback /opt/cni/bin/loopback"))?;
    let left = host1.sh("find /etc/cni /opt/cni -name '*weave*'")?;
    ensure!(left.is_empty(), "uninstall has left {left}");
    Ok(())
}
