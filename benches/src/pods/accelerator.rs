//! The costs of busy, slow and new flows, with and without the accelerator.
//!
//! One thread is both ends, and all layouts take turns, so that other load hits them alike. In the guest whose clock
//! counts instructions, the ratios are those of instructions.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use lab::judge::path::carried;
use lab::judge::translated::{PORT, connect};
use lab::namespace::Namespace;
use lab::topology::{Container, Host, Lab};
use lab::weave::Launch;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::socket::{setsockopt, sockopt};
use serde::{Deserialize, Serialize};

use super::services::{self, SERVER, SERVICE, exchange, trip};
use crate::control;
use crate::path::{TAP, bridge_with_vxlan, route_as_flannel, route_plainly};
use crate::series::Series;
use crate::table::Table;

/// Time for which a busy flow runs in each turn: two verdicts of the accelerator
const TURN: Duration = Duration::from_millis(20);
/// Time in which weaved notices busy ports and flows
const WARM_UP: Duration = Duration::from_secs(5);
/// Number of flows that are equally active, and of those that exchange one message in each turn
const MANY: usize = 1000;
const SLOW: usize = 20;
/// Number of datagrams that are sent before the first is read
const BURST: u32 = 32;

/// A way to connect two pods
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Layout {
    /// The only one without conntrack
    Bare,
    Routed,
    Flannel,
    Off,
    On,
    Kubernetes,
    Control,
}

/// Work that is timed
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Load {
    Trip,
    Packet,
    Stream,
    ServiceTrip,
    ServiceStream,
    TripBesideMany,
    Slow,
    Connection,
    Many,
    Foreign,
}

/// Costs of one layout, in µs for each round
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AcceleratorCosts {
    layout: Layout,
    times: BTreeMap<Load, Series>,
}

/// The sockets of one layout; each pair has the client first
struct Network {
    nodes: [Host; 2],
    pods: [Container; 2],
    direct: [TcpStream; 2],
    service: Option<[TcpStream; 2]>,
    slow: Vec<[TcpStream; 2]>,
    datagrams: [UdpSocket; 2],
    many: Vec<[UdpSocket; 2]>,
    between_hosts: [UdpSocket; 2],
    listener: TcpListener,
}

impl Layout {
    const ALL: [Self; 7] = [
        Self::Bare,
        Self::Routed,
        Self::Flannel,
        Self::Off,
        Self::On,
        Self::Kubernetes,
        Self::Control,
    ];

    const fn label(self) -> &'static str {
        match self {
            Self::Bare => "kernel VXLAN + bridge",
            Self::Routed => "plain routing, conntrack",
            Self::Flannel => "routed VXLAN, conntrack",
            Self::Off => "weaved, `--accelerator=off`, conntrack",
            Self::On => "weaved, conntrack",
            Self::Kubernetes => "weaved, `--kubernetes`, conntrack",
            Self::Control => "control: kernel VXLAN + bridge again",
        }
    }

    fn create(self, lab: &mut Lab, tag: &str) -> Result<([Host; 2], [Container; 2])> {
        let join: services::Join = match self {
            Self::Bare | Self::Control => return bare(lab, tag),
            Self::Routed => route_plainly,
            Self::Flannel => route_as_flannel,
            Self::Off => {
                |nodes, pods| services::weave_with(Launch::plain().flag("--accelerator=off"), nodes, pods)
            }
            Self::On => |nodes, pods| services::weave_with(Launch::plain(), nodes, pods),
            Self::Kubernetes => services::weave,
        };
        services::network(lab, tag, join)
    }
}

fn bare(lab: &mut Lab, tag: &str) -> Result<([Host; 2], [Container; 2])> {
    let (nodes, pods) = services::nodes_and_pods(lab, tag)?;
    for (own, other) in [(0, 1), (1, 0)] {
        let address = format!("10.32.{}.2/12", own + 1);
        bridge_with_vxlan(&nodes[own], &nodes[other], &pods[own], &address)?;
        nodes[own]
            .sh("[ ! -e /proc/sys/net/bridge ] || echo 0 >/proc/sys/net/bridge/bridge-nf-call-iptables")?;
    }
    Ok((nodes, pods))
}

impl Load {
    const BUSY: [Self; 6] = [
        Self::Trip,
        Self::Packet,
        Self::Stream,
        Self::ServiceTrip,
        Self::ServiceStream,
        Self::TripBesideMany,
    ];
    const OTHERS: [Self; 4] = [Self::Slow, Self::Connection, Self::Many, Self::Foreign];

    const fn label(self) -> &'static str {
        match self {
            Self::Trip => "64 B and back",
            Self::Packet => "one of many 64 B packets",
            Self::Stream => "60 kB and back",
            Self::ServiceTrip => "64 B and back, Service",
            Self::ServiceStream => "60 kB and back, Service",
            Self::TripBesideMany => "64 B and back, beside 1,000 slow flows",
            Self::Slow => "a slow flow",
            Self::Connection => "a new connection",
            Self::Many => "1,000 equally active flows",
            Self::Foreign => "the hosts' own packets",
        }
    }

    /// Returns the load of the bare layout with which this one is compared
    const fn reference(self) -> Self {
        match self {
            Self::ServiceTrip => Self::Trip,
            Self::ServiceStream => Self::Stream,
            Self::Trip
            | Self::Packet
            | Self::Stream
            | Self::TripBesideMany
            | Self::Slow
            | Self::Connection
            | Self::Many
            | Self::Foreign => self,
        }
    }
}

impl Network {
    fn open(lab: &mut Lab, tag: &str, layout: Layout) -> Result<Self> {
        let (nodes, pods) = layout.create(lab, tag)?;
        let [client, server] = pods.each_ref().map(Container::namespace);
        // After each pause, TCP would begin with a small window, and may then split messages for good.
        for pod in [client, server] {
            pod.sysctl("ipv4/tcp_slow_start_after_idle", "0")?;
        }
        let stream_to = |target: &str| {
            let ends = <[TcpStream; 2]>::from(connect(client, target, server)?);
            ends.iter().try_for_each(|end| end.set_nodelay(true))?;
            anyhow::Ok(ends)
        };
        let direct = format!("{SERVER}:{PORT}");
        let has_service = matches!(layout, Layout::Routed | Layout::Flannel | Layout::Kubernetes);
        let [from, to] = nodes.each_ref().map(Host::namespace);
        let mut many = udp_pairs(client, server, SERVER, MANY + 1)?;
        let mut between_hosts = udp_pairs(from, to, nodes[1].address()?, 1)?;
        Ok(Self {
            direct: stream_to(&direct)?,
            service: has_service.then(|| stream_to(SERVICE)).transpose()?,
            slow: (0..SLOW).map(|_| stream_to(&direct)).collect::<Result<_>>()?,
            datagrams: many.pop().context("no sockets")?,
            many,
            between_hosts: between_hosts.pop().context("no sockets")?,
            listener: server.enter(|| Ok(TcpListener::bind((SERVER, 0))?))?,
            nodes,
            pods,
        })
    }

    /// Returns the time of one step of a load, in µs; none if the layout has no Service
    fn turn(&self, load: Load) -> Result<Option<f64>> {
        let mut short = [0; 64];
        let mut long = vec![0; 60_000];
        let time = match (load, &self.service) {
            (Load::Trip, _) => repeat(|| trip(&self.direct, &mut short))?,
            (Load::Stream, _) => repeat(|| trip(&self.direct, &mut long))?,
            (Load::ServiceTrip, Some(ends)) => repeat(|| trip(ends, &mut short))?,
            (Load::ServiceStream, Some(ends)) => repeat(|| trip(ends, &mut long))?,
            (Load::ServiceTrip | Load::ServiceStream, None) => return Ok(None),
            (Load::Packet, _) => repeat(|| burst(&self.datagrams))? / f64::from(BURST),
            (Load::TripBesideMany, _) => {
                let mut busy = Duration::ZERO;
                for ends in &self.many {
                    exchange(ends)?;
                    let begun = Instant::now();
                    trip(&self.direct, &mut short)?;
                    busy += begun.elapsed();
                }
                busy.as_secs_f64() * 1e6 / MANY as f64
            }
            (Load::Slow, _) => once_each(&self.slow, |ends| trip(ends, &mut short))?,
            (Load::Many, _) => once_each(&self.many, exchange)?,
            (Load::Foreign, _) => once_each(&[&self.between_hosts; 100], |ends| exchange(ends))?,
            (Load::Connection, _) => {
                let server = self.listener.local_addr()?;
                let connect = || {
                    once_each(&[server; 100], |server| {
                        connect_and_reset(*server, &self.listener)
                    })
                };
                self.pods[0].namespace().enter(connect)?
            }
        };
        Ok(Some(time))
    }

    /// Fails if a layout of weaved has used the sleeve
    fn check_path(&self) -> Result<()> {
        let host = self.nodes[0].namespace();
        if host.devices()?.contains(TAP) {
            let by_sleeve = carried(host, TAP, "packets")?;
            let all = carried(host, "eth0", "packets")?;
            ensure!(
                by_sleeve * 100 < all,
                "the sleeve has carried {by_sleeve} of {all} packets"
            );
        }
        Ok(())
    }
}

fn udp_pairs(
    from: &Namespace,
    to: &Namespace,
    address: Ipv4Addr,
    count: usize,
) -> Result<Vec<[UdpSocket; 2]>> {
    let bind = |address: Ipv4Addr| {
        Ok((0..count)
            .map(|_| UdpSocket::bind((address, 0)))
            .collect::<io::Result<Vec<_>>>()?)
    };
    let clients = from.enter(|| bind(Ipv4Addr::UNSPECIFIED))?;
    let servers = to.enter(|| bind(address))?;
    let pair = |(client, server): (UdpSocket, UdpSocket)| {
        client.connect(server.local_addr()?)?;
        server.connect(client.local_addr()?)?;
        for end in [&client, &server] {
            end.set_read_timeout(Some(Duration::from_secs(5)))?;
        }
        Ok([client, server])
    };
    clients.into_iter().zip(servers).map(pair).collect()
}

fn burst([client, server]: &[UdpSocket; 2]) -> io::Result<()> {
    let mut datagram = [0; 64];
    (0..BURST).try_for_each(|_datagram| client.send(&datagram).map(drop))?;
    (0..BURST).try_for_each(|_datagram| server.recv(&mut datagram).map(drop))
}

/// A reset leaves neither a socket nor a lasting entry of conntrack
fn connect_and_reset(server: SocketAddr, listener: &TcpListener) -> io::Result<()> {
    let client = TcpStream::connect(server)?;
    let _accepted = listener.accept()?;
    let at_once = nix::libc::linger {
        l_onoff: 1,
        l_linger: 0,
    };
    setsockopt(&client, sockopt::Linger, &at_once)?;
    drop(client);
    Ok(())
}

/// Returns the mean time of a step during one turn, in µs
fn repeat(mut step: impl FnMut() -> io::Result<()>) -> Result<f64> {
    let begun = Instant::now();
    let mut steps = 0_u32;
    while begun.elapsed() < TURN {
        (0..4).try_for_each(|_step| step())?;
        steps += 4;
    }
    Ok(begun.elapsed().as_secs_f64() * 1e6 / f64::from(steps))
}

/// Returns the median time of a step with each of these items, in µs; no step has more work than the others
fn once_each<T>(items: &[T], mut step: impl FnMut(&T) -> io::Result<()>) -> Result<f64> {
    let mut times = Series::default();
    for item in items {
        let begun = Instant::now();
        step(item)?;
        times.push(begun.elapsed().as_secs_f64() * 1e6);
    }
    times.median().context("nothing was timed")
}

/// Measures all layouts in this number of rounds
pub fn measure(rounds: u16) -> Result<Vec<AcceleratorCosts>> {
    let (_soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let sockets_of_layout = 2 * (MANY + 2 * SLOW);
    let files = hard.max((sockets_of_layout * Layout::ALL.len()) as u64);
    setrlimit(Resource::RLIMIT_NOFILE, files, files)
        .with_context(|| format!("cannot allow {files} open files"))?;
    let mut lab = Lab::new()?;
    let mut all = Vec::new();
    for (tag, layout) in ('a'..).zip(Layout::ALL) {
        let network = Network::open(&mut lab, &tag.to_string(), layout).context(layout.label())?;
        let times = BTreeMap::new();
        all.push((network, AcceleratorCosts { layout, times }));
    }
    let begun = Instant::now();
    while begun.elapsed() < WARM_UP {
        for (network, _costs) in &all {
            for load in [
                Load::Stream,
                Load::ServiceStream,
                Load::Trip,
                Load::Packet,
                Load::ServiceTrip,
            ] {
                network.turn(load)?;
            }
        }
    }
    for _round in 0..rounds {
        for load in Load::BUSY.into_iter().chain(Load::OTHERS) {
            for (network, costs) in &mut all {
                if let Some(time) = network.turn(load).context(costs.layout.label())? {
                    costs.times.entry(load).or_default().push(time);
                }
            }
        }
    }
    all.iter()
        .try_for_each(|(network, _costs)| network.check_path())?;
    Ok(all.into_iter().map(|(_network, costs)| costs).collect())
}

/// Returns the median ratio of two layouts; none unless the control of that load is steady
pub(crate) fn ratio(rows: &[AcceleratorCosts], layout: Layout, reference: Layout, load: Load) -> Option<f64> {
    let times = |layout: Layout, load: Load| rows.iter().find(|row| row.layout == layout)?.times.get(&load);
    let direct = load.reference();
    let repeats = times(Layout::Control, direct)?.ratios_to(times(Layout::Bare, direct)?);
    let ratio = times(layout, load)?.ratio_to(times(reference, direct)?)?;
    control::is_steady(&repeats).then_some(ratio)
}

/// Returns the median ratios of busy flows to the bare layout, and of the others to weaved without the accelerator
pub(crate) fn tables(rows: &[AcceleratorCosts]) -> Vec<Option<Table>> {
    let table = |title: &str, loads: &[Load], reference: Layout, layouts: &[Layout]| {
        let labels = loads.iter().map(|load| load.label());
        let mut table = Table::new(std::iter::once(title).chain(labels));
        for row in rows.iter().filter(|row| layouts.contains(&row.layout)) {
            let cell = |load: &Load| match row.times.contains_key(load) {
                true => control::shown(ratio(rows, row.layout, reference, *load)),
                false => "–".to_owned(),
            };
            table.row(std::iter::once(row.layout.label().to_owned()).chain(loads.iter().map(cell)));
        }
        (!rows.is_empty()).then_some(table)
    };
    let busy = "cost of a busy flow, relative to kernel VXLAN + bridge";
    let others = "cost of other traffic, relative to `--accelerator=off`";
    vec![
        table(busy, &Load::BUSY, Layout::Bare, &Layout::ALL[1..]),
        table(others, &Load::OTHERS, Layout::Off, &[Layout::On]),
    ]
}
