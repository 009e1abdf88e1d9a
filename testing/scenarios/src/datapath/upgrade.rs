//! The flows of a release and those of this version replace one another under traffic, with a policy.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::ovs;
use lab::judge::ping::Ping;
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, Version};
use model::PathKind;

use super::has_all_flows;
use super::nodes::Nodes;
use crate::policies::{apply, only};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade-of-flows",
    "the upgrade from the last release and the way back keep the traffic under a policy, and open nothing",
    |lab| there_and_back(lab, Version::Previous),
)
.on(Kernel::Any);

pub(crate) const FROM_0_4_0: Scenario = Scenario::new(
    "upgrade-of-stages",
    "the same from 0.4.0, whose stages judge the receiver first",
    |lab| there_and_back(lab, RECEIVER_FIRST),
)
.on(Kernel::Any);

pub(crate) const FROM_0_3_0: Scenario = Scenario::new(
    "upgrade-of-pairs",
    "the same from 0.3.0, which has a flow for each pair; only the way back may lose packets",
    |lab| there_and_back(lab, WITH_PAIRS),
)
.on(Kernel::OpenVswitch);

const INTERVAL: Duration = Duration::from_millis(10);

/// Parts of the flows that check a connection, each with the only versions that have it
const MARKS: [(&[Version], &str); 3] = [
    (&[Version::This, Version::Previous], "recirc_id(0x17000000)"),
    (&[RECEIVER_FIRST], "recirc_id(0xc000000)"),
    (&[WITH_PAIRS], "recirc(0x10001)"),
];

/// The release with other stages
const RECEIVER_FIRST: Version = Version::Released(releases::V0_4_0);

/// The release with policies and without stages
const WITH_PAIRS: Version = Version::Released(releases::V0_3_0);

fn there_and_back(lab: &mut Lab, released: Version) -> Result<()> {
    let nodes = Nodes::start(lab, Launch::plain().version(released))?;
    let [host1, host2] = &nodes.hosts;
    apply(host2, &[only("client", "far")])?;
    let listener = nodes
        .far
        .namespace()
        .enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 9))?))?;
    listener.set_nonblocking(true)?;
    let script = format!(
        "while :; do echo > /dev/udp/{}/9; sleep 0.01; done",
        nodes.far.address
    );
    let _forbidden = [&nodes.near, &nodes.other].map(|pod| pod.namespace().start(&["bash", "-c", &script]));
    let is_denied = || Ok(host2.status()?.policy.is_some_and(|policy| policy.denied > 10));
    wait_until("the forbidden datagrams are dropped", PATIENCE, is_denied)?;

    for version in [Version::This, released] {
        let is_bridge = !lab::backend::is_openvswitch();
        // On a bridge, the tables of these releases drop packets for some microseconds while they are replaced. Only a
        // flood can show that those of this version do not.
        let shortest = match is_bridge && version == Version::Previous {
            true => Duration::ZERO,
            false => INTERVAL,
        };
        let mut pings = Vec::new();
        for (address, interval) in [
            (nodes.far.address, shortest),
            (nodes.far.service, INTERVAL),
            (nodes.near.address, INTERVAL),
        ] {
            let ping = Ping::to(address)
                .every(interval)
                .start(nodes.client.namespace())?;
            ping.wait_answers(20, PATIENCE)?;
            pings.push(ping);
        }
        for (host, neighbor) in [(host2, host1), (host1, host2)] {
            replace_weaved(host, neighbor, version)?;
        }
        for ping in pings {
            ping.wait_answers(20, PATIENCE)?;
            let result = ping.finish()?;
            println!("{version}: {} of {} pings are lost", result.lost(), result.sent);
            if version == Version::This && is_bridge {
                ensure!(
                    result.lost() <= 1 && result.duplicates == 0,
                    "on the way from {released}: {result:?}"
                );
            } else if version != WITH_PAIRS {
                result
                    .all_answered()
                    .with_context(|| format!("on the way to {version}"))?;
            }
            if version == Version::This {
                nodes.hosts.iter().try_for_each(has_all_flows)?;
            }
        }
        ensure!(
            listener.recv(&mut [0; 8]).is_err(),
            "a forbidden datagram has passed on the way to {version}"
        );
    }
    Ok(())
}

/// Restarts weaved with another version, and waits until only the flows of that one are left
fn replace_weaved(host: &Host, neighbor: &Host, version: Version) -> Result<()> {
    host.restart_as(version)?;
    host.wait_path(neighbor, PathKind::Fastdp, PATIENCE)?;
    if !lab::backend::is_openvswitch() {
        return Ok(());
    }
    let is_replaced = || {
        let flows = ovs::flows(host.namespace())?;
        let has = |part| flows.iter().any(|flow| flow.line.contains(part));
        Ok(MARKS
            .into_iter()
            .all(|(owners, mark)| has(mark) == owners.contains(&version)))
    };
    wait_until(
        &format!("{host} has the flows of {version}"),
        PATIENCE,
        is_replaced,
    )
    .map(drop)
}
