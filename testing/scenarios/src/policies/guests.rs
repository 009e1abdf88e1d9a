//! A virtual machine with the address and the MAC address of its container, as with KubeVirt's bridge binding.

use anyhow::{Context as _, Result};
use api::PortProtocol;
use lab::judge::reach::{self, Probe, Station};
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::old_streams::OldStreams;
use super::{PATIENCE, apply, only};
use crate::faults::reports::sh;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "policy-guests",
    "a machine behind a container keeps its allowed connections, old and new, under a policy and after a lost state",
    act,
)
.on(Kernel::Any);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    launch_mesh(&[&host1, &host2], &Launch::plain(), usual_path())?;
    let pod = lab.container("pod")?;
    let mut stations = vec![machine_behind(lab, &host1, &pod)?];
    for (name, host, label) in [
        ("near", &host1, "app=web"),
        ("far", &host2, "app=web"),
        ("job", &host2, "app=job"),
    ] {
        let container = lab.container(name)?;
        let address = host.attach_any(&container, &["--label", label])?[0];
        stations.push(Station::open(container.namespace(), address)?);
    }
    let [machine, near, far, job] = [0, 1, 2, 3].map(|position| &stations[position]);
    let reaches = |is_isolated: bool| {
        let probes = [(1, true), (2, true), (3, !is_isolated)].map(|(from, expected)| Probe {
            from,
            to: machine.address,
            service: (PortProtocol::Tcp, 80),
            expected,
        });
        reach::wait(&stations, &probes, PATIENCE)
    };
    reaches(false)?;
    let mut served = OldStreams::open(machine, &[near, far], &[])?;
    let mut called = OldStreams::open(job, &[machine], &[])?;

    apply(&host1, &[only("web", "db")])?;
    reaches(true)?;
    served.check().context("the machine is the server")?;
    called.check().context("the machine is the client")?;
    host1.restart_with(&[])?;
    reaches(true).context("after a restart")?;

    host1.kill_weaved()?;
    std::fs::remove_dir_all(host1.state_dir())?;
    host1.launch(&Launch::plain().peer(host2.leg_towards(&host1)?.address))?;
    host1.wait_path(&host2, usual_path(), PATIENCE)?;
    reaches(true).context("after a lost state")
}

/// Attaches a container, and moves its addresses to a namespace behind a bridge in it
fn machine_behind(lab: &mut Lab, host: &Host, pod: &Container) -> Result<Station> {
    let address = host.attach_any(pod, &["--label", "app=db"])?[0];
    let mac = pod.namespace().mac("ethwe")?;
    let machine = lab.container("machine")?;
    let machine = machine.namespace();
    let bind = format!(
        "ip link add br0 up type bridge; ip link set ethwe master br0 address 02:00:00:00:01:01
        ip link set ethwe type bridge_slave learning off; ip address flush dev ethwe
        ip link add tap0 up master br0 type veth peer name eth0 address {mac} netns {}",
        machine.name()
    );
    sh(pod.namespace(), &bind)?;
    sh(
        machine,
        &format!("ip address add {address}/12 dev eth0; ip link set eth0 up"),
    )?;
    Station::open(machine, address)
}
