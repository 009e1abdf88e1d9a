//! From a pod to a Service on another node: Open vSwitch, and routed VXLAN as flannel sets it up.
//!
//! Both have the same rules, those of kube-proxy for one Service. One thread is both ends, so the time is the cost.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::judge::translated::{PORT, connect};
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::weave::{Launch, launch_mesh};
use model::PathKind;
use serde::{Deserialize, Serialize};

use crate::path::route_as_flannel;
use crate::series::Series;
use crate::table::{Line, Table};

pub(super) const SERVICE: &str = "10.96.0.1:80";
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

/// Number of short turns of each path in a round, and the duration of one
const TURNS: usize = 15;
const TURN: Duration = Duration::from_millis(50);

/// Bytes of a write to the stream
const WRITE: usize = 60_000;

/// Costs of one path, in µs
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Costs {
    /// A datagram of 64 bytes, and its reply
    pub exchange: f64,
    /// 60 kB over TCP, in each direction
    pub stream: f64,
}

/// The sockets of the client and of the server
pub(super) struct Ends {
    udp: [UdpSocket; 2],
    tcp: [TcpStream; 2],
}

pub(super) fn measure(lab: &mut Lab, rounds: u16) -> Result<Vec<[Costs; 2]>> {
    let mut paths = [ends(lab, "o", weave)?, ends(lab, "r", route_as_flannel)?];
    let mut round = || {
        let mut samples = <[[Series; 2]; 2]>::default();
        for _turn in 0..TURNS {
            for (ends, [exchange, stream]) in paths.iter_mut().zip(&mut samples) {
                exchange.push(time(|| ends.exchange())?);
                stream.push(time(|| ends.stream())?);
            }
        }
        let median = |series: Series| series.median().unwrap_or_default();
        let medians = samples.map(|both| both.map(median));
        Ok(medians.map(|[exchange, stream]| Costs { exchange, stream }))
    };
    (0..rounds).map(|_round| round()).collect()
}

/// Function that connects two pods on two nodes
pub(super) type Join = fn(&[Host; 2], &[Container; 2]) -> Result<()>;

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
pub(super) fn network(lab: &mut Lab, tag: &str, join: Join) -> Result<([Host; 2], [Container; 2])> {
    let (nodes, pods) = nodes_and_pods(lab, tag)?;
    // weaved would notice later rules of this kind only after a minute, and then stop the tracking of VXLAN.
    nodes.iter().try_for_each(|node| node.sh(RULES).map(drop))?;
    join(&nodes, &pods)?;
    for (number, pod) in (1..).zip(&pods) {
        pod.namespace()
            .ip(&["route", "add", "default", "via", &format!("10.32.{number}.1")])?;
    }
    Ok((nodes, pods))
}

fn ends(lab: &mut Lab, tag: &str, join: Join) -> Result<Ends> {
    let (_nodes, pods) = network(lab, tag, join)?;
    Ends::open(&pods, SERVICE)
}

pub(super) fn weave(nodes: &[Host; 2], pods: &[Container; 2]) -> Result<()> {
    weave_with(Launch::plain().flag("--kubernetes"), nodes, pods)
}

pub(super) fn weave_with(launch: Launch, nodes: &[Host; 2], pods: &[Container; 2]) -> Result<()> {
    let launch = launch.flag("--ipalloc-range=none");
    launch_mesh(&nodes.each_ref(), &launch, PathKind::Fastdp)?;
    for (number, (node, pod)) in (1..).zip(nodes.iter().zip(pods)) {
        node.ctl(&["expose", &format!("10.32.{number}.1/12"), "--without-masquerade"])?;
        node.attach(pod, &[&format!("10.32.{number}.2/12")])?;
    }
    Ok(())
}

impl Ends {
    /// Connects the first pod to the second one, which it reaches at `target`
    pub(super) fn open(pods: &[Container; 2], target: &str) -> Result<Self> {
        let [client, server] = pods.each_ref().map(Container::namespace);
        lab::judge::translated::sees(client, target, server, "10.32.1.2")?;
        let tcp = <[TcpStream; 2]>::from(connect(client, target, server)?);
        let udp = [
            client.enter(|| Ok(UdpSocket::bind(("0.0.0.0", 0))?))?,
            server.enter(|| Ok(UdpSocket::bind(("0.0.0.0", PORT))?))?,
        ];
        udp[0].connect(target)?;
        udp[1].connect(udp[0].local_addr()?)?;
        for (udp, tcp) in udp.iter().zip(&tcp) {
            udp.set_read_timeout(Some(Duration::from_secs(5)))?;
            tcp.set_nodelay(true)?;
        }
        Ok(Self { udp, tcp })
    }

    pub(super) fn exchange(&self) -> std::io::Result<()> {
        exchange(&self.udp)
    }

    pub(super) fn stream(&mut self) -> std::io::Result<()> {
        trip(&self.tcp, &mut vec![0; WRITE])
    }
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

/// Sends a message to the server, and back
pub(super) fn trip([client, server]: &[TcpStream; 2], message: &mut [u8]) -> std::io::Result<()> {
    for (mut from, mut to) in [(client, server), (server, client)] {
        from.write_all(message)?;
        to.read_exact(message)?;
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

pub(super) fn table(rounds: &[[Costs; 2]]) -> Option<Table> {
    let lines: &[Line<[Costs; 2]>] = &[
        ("Open vSwitch, 64 B and back, µs", |it| it[0].exchange),
        ("routed VXLAN, 64 B and back, µs", |it| it[1].exchange),
        ("Open vSwitch, 60 kB and back, µs", |it| it[0].stream),
        ("routed VXLAN, 60 kB and back, µs", |it| it[1].stream),
    ];
    Table::of_rounds("pod to Service", rounds, lines)
}
