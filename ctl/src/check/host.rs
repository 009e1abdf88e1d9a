//! Checks of this host: its kernel, disk, clock, and programs.

use api::Datapath;

use super::{Check, Facts};
use crate::host_status::{Agent, AgentState, docker_remedy};
use crate::socket_test::SocketTest;
use crate::text::units::{counted, duration};

/// Largest difference between the clocks of two hosts without a warning, in seconds
const CLOCK_TOLERANCE: u64 = 60;

/// Free disk space below which writes may fail soon
const LITTLE_DISK: u64 = 64 << 20;

/// Beginnings of the names of weaved's devices
const DEVICES: [&str; 3] = ["weave", "vethwe", "vxlan-678"];

pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    vec![
        weaved(facts),
        docker(facts),
        weave_docker(facts),
        docker_driver(facts),
        tun(facts),
        kernel_path(facts),
        disk(facts),
        clock(facts),
        machine_id(facts),
        ports(facts),
        leftovers(facts),
    ]
}

fn weaved(facts: &Facts) -> Check {
    match (&facts.status, &facts.no_status) {
        (Some(status), _) => {
            let pid = status
                .pid
                .map_or_else(String::new, |pid| format!(" as process {pid}"));
            Check::ok("weaved", format!("version {} runs{pid}", status.version))
        }
        (None, Some(error)) if facts.is_hanging => Check::failed(
            "weaved",
            format!("{error}; see weavectl logs, end its process with kill -9, then run weavectl launch"),
        ),
        (None, Some(error)) => Check::warning("weaved", error.clone()),
        (None, None) => Check::skipped("weaved", "unknown state"),
    }
}

fn docker(facts: &Facts) -> Check {
    socket(
        "docker",
        facts.docker.as_ref(),
        facts.docker.as_ref().map_or("", docker_remedy),
    )
}

fn docker_driver(facts: &Facts) -> Check {
    let driver = facts.agent.as_ref().and_then(|agent| agent.driver.as_ref());
    socket("docker_driver", driver, "restart weave-docker")
}

fn socket(id: &'static str, test: Option<&SocketTest>, remedy: &str) -> Check {
    match test {
        None => Check::skipped(id, "no socket on this host, or no permission for it"),
        Some(test) if test.error.is_none() => Check::ok(id, test.to_string()),
        Some(test) => Check::failed(id, format!("{test}; {remedy}")),
    }
}

fn weave_docker(facts: &Facts) -> Check {
    let id = "weave_docker";
    if let Some(hang) = facts.agent.as_ref().and_then(Agent::hang) {
        return Check::failed(id, format!("weave-docker {hang}"));
    }
    match facts.agent.as_ref().map(|agent| agent.state) {
        None => Check::skipped(id, "weave-docker was not launched"),
        Some(AgentState::Running) => Check::ok(id, "weave-docker runs"),
        Some(AgentState::WaitingForDocker) => Check::warning(id, "weave-docker starts together with Docker"),
        Some(AgentState::NotRunning) => {
            Check::failed(id, "weave-docker does not run; start it: weavectl launch")
        }
    }
}

fn tun(facts: &Facts) -> Check {
    match &facts.tun_error {
        None => Check::ok("tun", "/dev/net/tun is usable"),
        Some(error) => Check::failed(
            "tun",
            format!("cannot open /dev/net/tun: {error}; load the kernel module: modprobe tun"),
        ),
    }
}

fn kernel_path(facts: &Facts) -> Check {
    let id = "kernel_path";
    match facts.status.as_ref().map(|status| &status.datapath) {
        Some(Datapath::Fastdp { .. }) => Check::ok(id, "the kernel forwards frames with Open vSwitch"),
        Some(Datapath::Bridge { fastdp: true, .. }) => Check::ok(
            id,
            "the kernel forwards frames with VXLAN devices on a Linux bridge",
        ),
        Some(Datapath::Bridge { reason, .. }) => Check::warning(
            id,
            format!("weaved forwards frames to other hosts in user space, which is slower: {reason}"),
        ),
        None if facts.has_openvswitch || facts.has_vxlan => Check::ok(id, "the kernel supports VXLAN"),
        None => Check::warning(
            id,
            "neither module openvswitch nor vxlan is loaded; weaved loads one of them if the kernel has it",
        ),
    }
}

fn disk(facts: &Facts) -> Check {
    let id = "disk";
    if facts.is_disk_read_only {
        return Check::failed(
            id,
            "the disk with the state of weaved is read-only: mount it writable",
        );
    }
    match facts.free_disk {
        None => Check::skipped(id, "cannot read the free space"),
        Some(free) if free < LITTLE_DISK => Check::failed(
            id,
            format!(
                "{} MB are free on the disk with the state of weaved: free some space",
                free >> 20
            ),
        ),
        Some(free) => Check::ok(id, format!("{} MB are free", free >> 20)),
    }
}

fn clock(facts: &Facts) -> Check {
    let (id, remedy) = ("clock", "timedatectl set-ntp true");
    let offsets = facts
        .neighbors
        .iter()
        .filter_map(|neighbor| Some((neighbor.clock_offset_s?, &neighbor.peer.nickname)));
    match (offsets.max(), facts.clock_synchronized) {
        (Some((offset, peer)), _) if offset > CLOCK_TOLERANCE => Check::warning(
            id,
            format!(
                "the clock of {peer} differs by {}; on both hosts: {remedy}",
                duration(offset)
            ),
        ),
        (_, Some(false)) => Check::warning(id, format!("the clock is not synchronized: {remedy}")),
        (Some(_), _) => Check::ok(id, "the clock agrees with those of the neighbors"),
        (None, Some(true)) => Check::ok(id, "the clock is synchronized"),
        (None, None) => Check::skipped(id, "no neighbor to compare with, and no systemd-timesyncd"),
    }
}

fn machine_id(facts: &Facts) -> Check {
    let id = "machine_id";
    let is_refused_as_clone = facts
        .problems
        .iter()
        .any(|problem| problem.code == api::catalog::DUPLICATE_PEER_NAME.id);
    // A failing dial is too little evidence to advise a reset: its peer may just be down.
    let refuses_a_clone = facts
        .handshake_failures_while(api::Connection::is_refused)
        .any(|(failure, _count)| failure == api::HandshakeFailure::NameCollision);
    match (
        is_refused_as_clone || refuses_a_clone,
        facts.machine_id.as_deref(),
    ) {
        (true, _) => Check::failed(
            id,
            "two hosts have the same peer name, as after cloning a disk: run weavectl reset --force on the copy",
        ),
        (false, None | Some("")) => Check::warning(id, "/etc/machine-id is empty: systemd-machine-id-setup"),
        (false, Some(_)) => Check::ok(id, "no other host has this peer name"),
    }
}

fn ports(facts: &Facts) -> Check {
    match facts.taken_ports.as_slice() {
        _ if facts.is_hanging => Check::skipped("ports", "weaved does not respond"),
        [] => Check::ok("ports", "the ports of weaved are available"),
        taken => Check::failed(
            "ports",
            format!(
                "another program uses {}: end it, or launch with --port on all hosts",
                taken.join(" and ")
            ),
        ),
    }
}

fn leftovers(facts: &Facts) -> Check {
    let id = "devices";
    let is_ours = |device: &&String| DEVICES.iter().any(|start| device.starts_with(start));
    let ours: Vec<&str> = facts.devices.iter().filter(is_ours).map(String::as_str).collect();
    match (facts.status.is_some() || facts.is_hanging, ours.as_slice()) {
        (true, _) => Check::ok(id, format!("{} of weaved", counted(ours.len(), "device"))),
        (false, []) => Check::ok(id, "no devices of an earlier weaved"),
        (false, _) if facts.has_state => Check::ok(
            id,
            "devices of the stopped weaved, which keep containers connected",
        ),
        (false, left) => Check::warning(
            id,
            format!(
                "devices of an earlier weaved: {}; remove them: weavectl reset --force",
                left.join(", ")
            ),
        ),
    }
}
