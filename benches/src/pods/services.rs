//! Two nodes with a pod each and the rules of kube-proxy for one Service, and requests with both ends in one thread.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;

pub(super) const SERVER: Ipv4Addr = Ipv4Addr::new(10, 32, 2, 2);

/// The rules of each node; pod number N has the address 10.32.N.2, and the second one is the server
const RULES: &str = "iptables-legacy-restore <<END
*nat
:SERVICES - [0:0]
-A PREROUTING -j SERVICES
-A SERVICES -d 10.96.0.1 -j DNAT --to-destination 10.32.2.2
-A POSTROUTING -m mark --mark 0x4000/0x4000 -j MASQUERADE
COMMIT
*filter
-A FORWARD -m conntrack --ctstate INVALID -j DROP
-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
COMMIT
END
echo 1 >/proc/sys/net/ipv4/ip_forward";

/// Time for which a path runs before the next one
const TURN: Duration = Duration::from_millis(50);

/// Returns two linked nodes, and a pod for each that is not attached yet
pub(super) fn nodes_and_pods(lab: &mut Lab, tag: &str) -> Result<([Host; 2], [Container; 2])> {
    let nodes = lab.hosts([format!("{tag}1").as_str(), format!("{tag}2").as_str()])?;
    lab.link(&nodes[0], &nodes[1], ETHERNET)?;
    let pods = [
        lab.container(&format!("{tag}c1"))?,
        lab.container(&format!("{tag}c2"))?,
    ];
    Ok((nodes, pods))
}

/// Returns two nodes with the rules, and their pods
pub(super) fn network(lab: &mut Lab, tag: &str) -> Result<([Host; 2], [Container; 2])> {
    let (nodes, pods) = nodes_and_pods(lab, tag)?;
    // weaved would notice later rules of this kind only after a minute, and then stop the tracking of VXLAN.
    nodes.iter().try_for_each(|node| node.sh(RULES).map(drop))?;
    weave(&nodes, &pods)?;
    for (number, pod) in (1..).zip(&pods) {
        pod.namespace()
            .ip(&["route", "add", "default", "via", &format!("10.32.{number}.1")])?;
    }
    Ok((nodes, pods))
}

fn weave(nodes: &[Host; 2], pods: &[Container; 2]) -> Result<()> {
    let launch = Launch::plain().flag("--kubernetes").flag("--ipalloc-range=none");
    launch_mesh(&nodes.each_ref(), &launch, PathKind::Fastdp)?;
    for (number, (node, pod)) in (1..).zip(nodes.iter().zip(pods)) {
        node.ctl(&["expose", &format!("10.32.{number}.1/12"), "--without-masquerade"])?;
        node.attach(pod, &[&format!("10.32.{number}.2/12")])?;
    }
    Ok(())
}

/// Sends a datagram of 64 bytes to the server, and one back
pub(super) fn exchange([client, server]: &[UdpSocket; 2]) -> std::io::Result<()> {
    let mut datagram = [0; 64];
    for (from, to) in [(client, server), (server, client)] {
        from.send(&datagram)?;
        to.recv(&mut datagram)?;
    }
    Ok(())
}

/// Returns the mean time of a step during one turn, in µs
pub(super) fn time(mut step: impl FnMut() -> std::io::Result<()>) -> Result<f64> {
    let (begun, mut steps) = (Instant::now(), 0_u32);
    while begun.elapsed() < TURN {
        (0..10).try_for_each(|_step| step())?;
        steps += 10;
    }
    Ok(begun.elapsed().as_secs_f64() * 1e6 / f64::from(steps))
}
