//! Paths of weaved.

use std::time::Duration;

use anyhow::Result;
use lab::site;
use lab::topology::{Container, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, launch_mesh};
use model::PathKind;

use super::kernel::BIG_PACKET;
use super::{FAR, NEAR, Path, between, containers};

/// Connects two containers, one on each host
pub(super) fn direct(
    lab: &mut Lab,
    tag: &str,
    hosts: &[&Host; 2],
    launch: &Launch,
    by: PathKind,
) -> Result<Path> {
    launch_mesh(hosts, launch, by)?;
    attached(lab, tag, hosts)
}

/// Connects two containers: the first host has Open vSwitch, the second VXLAN devices on a bridge
pub(super) fn mixed(lab: &mut Lab, tag: &str, hosts: &[&Host; 2]) -> Result<Path> {
    let [near, far] = hosts;
    near.launch(&Launch::plain().flag("--fastdp=datapath"))?;
    far.launch_with_bridge(Launch::plain().peer(near.address()?))?;
    near.wait_path(far, PathKind::Fastdp, MEETING)?;
    far.wait_path(near, PathKind::Fastdp, MEETING)?;
    attached(lab, tag, hosts)
}

fn attached(lab: &mut Lab, tag: &str, hosts: &[&Host; 2]) -> Result<Path> {
    let (near, far) = containers(lab, tag)?;
    for (host, container, address) in [(hosts[0], &near, NEAR), (hosts[1], &far, FAR)] {
        host.attach(container, &[&format!("{address}/24")])?;
    }
    Ok(Path {
        daemons: weaveds(hosts)?,
        ..between(near.namespace(), far.namespace(), Container::INTERFACE)
    })
}

/// Connects two containers whose hosts reach each other only through a third host's weaved
pub(super) fn relayed(lab: &mut Lab, tag: &str, by: PathKind) -> Result<Path> {
    let names = [1, 2, 3].map(|number| format!("{tag}{number}"));
    let [near, middle, far] =
        site::in_a_line(lab, names.each_ref().map(String::as_str), &Launch::plain(), by)?;
    Ok(Path {
        daemons: weaveds(&[&near.host, &middle.host, &far.host])?,
        host: Some(near.host.clone()),
        ..Path::between(&near, &far)?
    })
}

impl Path {
    /// Returns the path between two attached containers
    pub(crate) fn between(near: &site::Site, far: &site::Site) -> Result<Self> {
        Ok(Self {
            address: far.address,
            daemons: weaveds(&[&near.host, &far.host])?,
            ..between(
                near.container.namespace(),
                far.container.namespace(),
                Container::INTERFACE,
            )
        })
    }
}

/// Waits until weaved has given both containers the large packets of the underlay
pub(super) fn wait_for_big_tcp(path: &Path) -> Result<()> {
    for container in [&path.from, &path.to] {
        wait_until(
            "the container has BIG TCP, which needs Linux 7.3",
            Duration::from_secs(5),
            || Ok(container.ip_json(&["link", "show", &path.device])?[0]["gso_max_size"] == BIG_PACKET),
        )?;
    }
    Ok(())
}

fn weaveds(hosts: &[&Host]) -> Result<Vec<i32>> {
    hosts.iter().map(|host| host.weaved_pid()).collect()
}
