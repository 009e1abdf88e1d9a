//! Two members with busy flows, and the counters of nftables that show which way these take.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::AcceleratorState;
use lab::ipv6::IpVersion::V6;
use lab::ipv6::PREFIX_FLAG;
use lab::judge::chatter::{Chatter, EchoServer, Protocol};
use lab::judge::nft;
use lab::namespace::Namespace;
use lab::parallel::at_once;
use lab::requirement::{Skip, is_guest, is_kernel_before};
use lab::site::Site;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, is_alone, promised_or, wait_for};
use lab::weave::{Launch, MEETING, VXLAN_PORT};
use lab::{backend, ordinary};
use model::PathKind::Fastdp;

use super::ways::start_counting;
use crate::faults::reports::sh;

/// Time within which an event of the kernel ends the leases
pub(super) const AFTER_AN_EVENT: Duration = Duration::from_millis(10);

/// That limit on a busy machine; a lease that nothing ends lasts longer
pub(super) const WHEN_BUSY: Duration = Duration::from_secs(3);

pub(super) const PORT: u16 = 7000;

/// Address of the near host on the network
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 100);

/// Addresses that the near host translates to the far container, by iptables and, also for IPv6, by nftables
pub(super) const SERVICES: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 96, 0, 1), Ipv4Addr::new(10, 96, 0, 2)];

/// Rules as strict as those of ufw and kube-proxy, chains for the steps, and chains for counters
const RULES: &str = "table inet judge { chain step {}; \
    chain forward { type filter hook forward priority -20; ct state invalid drop; jump step; }; \
    chain input { type filter hook input priority -20; }; \
    chain output { type filter hook output priority -20; }; }";

/// Two members with traffic, and a stranger
pub(super) struct Stage {
    pub(super) sites: [Site; 3],
    /// The switch between the hosts
    pub(super) wire: Namespace,
    pub(super) spare: Container,
    pub(super) is_on: bool,
    pub(super) launch: Launch,
    next_port: AtomicU16,
}

/// Servers on the far site, and a client for each address; the first has UDP and IPv4
pub(super) struct Flows {
    _servers: Vec<EchoServer>,
    pub(super) clients: Vec<Chatter>,
}

/// The card of the far host
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Card {
    Veth,
    /// Its driver leaves the headers of long frames outside the linear data
    Virtio,
}

/// The part of a host whose counters are read
#[derive(Debug, Clone, Copy)]
pub(super) enum Part {
    /// The datapath of Open vSwitch, or the packet filter of a bridge
    Switch,
    /// The kernel's VXLAN
    Tunnel,
}

impl Stage {
    pub(super) fn create(lab: &mut Lab, is_on: bool) -> Result<Self> {
        Self::with_card(lab, is_on, Card::Veth)
    }

    pub(super) fn with_card(lab: &mut Lab, is_on: bool, card: Card) -> Result<Self> {
        let state = if is_on { "on" } else { "off" };
        let names = ["near", "far", "stranger"].map(|name| format!("{name}-{state}"));
        let sites = ordinary::sites(lab, names.each_ref().map(String::as_str))?;
        if card == Card::Virtio {
            lab.rewire_by_virtio(&sites[1].host)?;
        }
        let mut launch = ordinary::launch(&sites[..2])?
            .flag("--kubernetes")
            .flag(PREFIX_FLAG);
        if !is_on {
            launch = launch.flag("--accelerator=off");
        }
        at_once(&sites[..2], |site| {
            site.host.launch(&launch)?;
            site.host.needs_vxlan()
        })?;
        for site in &sites[..2] {
            site.attach()?;
            nft::apply(site.host.namespace(), RULES)?;
            start_counting(&site.host)?;
            needs_accelerator(&site.host)?;
        }
        sites[0].host.wait_path(&sites[1].host, Fastdp, MEETING)?;
        let stage = Self {
            sites,
            wire: lab.last_switch().context("no switch")?.clone(),
            spare: lab.container(&format!("spare-{state}"))?,
            is_on,
            launch,
            next_port: AtomicU16::new(PORT + 1),
        };
        stage.add_services()?;
        Ok(stage)
    }

    fn add_services(&self) -> Result<()> {
        let [near, far, _] = &self.sites;
        near.host.ctl(&[
            "expose",
            &format!("{GATEWAY}/24"),
            "--without-masquerade",
            "--expose-to=published",
        ])?;
        let rule = format!(
            "iptables -t nat -A PREROUTING -d {} -j DNAT --to {}",
            SERVICES[0], far.address
        );
        sh(near.host.namespace(), &rule)?;
        self.point_service_to(far.address)?;
        near.host.namespace().sysctl("ipv6/conf/all/forwarding", "1")?;
        let routes = format!(
            "ip route add 10.96.0.0/24 via {GATEWAY}; ip route add {} via {}",
            V6.of(SERVICES[1]),
            V6.of(GATEWAY)
        );
        sh(near.container.namespace(), &routes)
    }

    /// Returns the near and the far host
    pub(super) fn members(&self) -> [&Host; 2] {
        [&self.sites[0].host, &self.sites[1].host]
    }

    /// Returns a port that no step has used, and that the kernel does not choose
    pub(super) fn new_port(&self) -> u16 {
        self.next_port.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the host's end of the near container's interface
    pub(super) fn near_port(&self) -> Result<String> {
        let attachments = self.sites[0].host.attachments()?;
        let port = attachments
            .into_iter()
            .rev()
            .find_map(|attachment| attachment.host_interface);
        Ok(port.context("no port")?.to_string())
    }

    pub(super) fn near_tunnel(&self) -> Result<String> {
        let tunnels = self.sites[0]
            .host
            .namespace()
            .ip_json(&["link", "show", "type", "vxlan"])?;
        let name = tunnels
            .as_array()
            .into_iter()
            .flatten()
            .find_map(|tunnel| tunnel["ifname"].as_str());
        Ok(name.context("no tunnel")?.to_owned())
    }

    /// Runs a script with the addresses of the hosts `NEAR` and `FAR`, of their `CLIENT` and `SERVER`, and a `SERVICE`
    pub(super) fn script(&self, host: &Host, script: &str) -> Result<()> {
        let [near, far, _] = &self.sites;
        let script = format!(
            "NEAR={} FAR={} CLIENT={} SERVER={} SERVICE={}; {script}",
            near.host.address()?,
            far.host.address()?,
            near.address,
            far.address,
            SERVICES[1]
        );
        sh(host.namespace(), &script)
    }

    /// Has the near host judge all flows again, by a rule that matches none
    pub(super) fn end_leases(&self) -> Result<()> {
        nft::apply(
            self.sites[0].host.namespace(),
            "add rule inet judge step ip saddr 192.0.2.1 drop",
        )
    }

    /// Returns what `weavectl check` on the near host says about the accelerator
    pub(super) fn check(&self) -> Result<String> {
        let checks = self.sites[0].host.weavectl(&["check"])?.stdout;
        let line = checks.lines().find(|line| line.contains("accelerator"));
        Ok(line.with_context(|| checks.clone())?.to_owned())
    }

    /// Waits until that has this word
    pub(super) fn wait_reason(&self, word: &str) -> Result<()> {
        wait_for(&format!("check names {word}"), MEETING, || {
            let verdict = self.check()?;
            ensure!(
                verdict
                    .split([' ', ',', ';', ':', ')'])
                    .any(|found| found == word),
                verdict
            );
            Ok(Look::Done(()))
        })
        .map(drop)
    }

    /// Sets the backend of the Service of nftables
    pub(super) fn point_service_to(&self, backend: Ipv4Addr) -> Result<()> {
        let rules = format!(
            "table inet proxy {{ chain services {{ type nat hook prerouting priority -101; }}; }}; \
             flush chain inet proxy services; add rule inet proxy services ip daddr {} dnat ip to {backend}; \
             add rule inet proxy services ip6 daddr {} dnat ip6 to {}",
            SERVICES[1],
            V6.of(SERVICES[1]),
            V6.of(backend)
        );
        nft::apply(self.sites[0].host.namespace(), &rules)
    }

    /// Starts flows to the far container: over IPv4, over IPv6, and to each Service
    pub(super) fn flows(&self) -> Result<Flows> {
        let [near, far, _] = &self.sites;
        let own = [IpAddr::from(far.address), V6.of(far.address)];
        let serve = |address| EchoServer::start(far.container.namespace(), SocketAddr::new(address, PORT));
        let servers = own.into_iter().map(serve).collect::<Result<_>>()?;
        let mut clients = Vec::new();
        // A guest has no time for more busy flows.
        for (protocol, address) in [
            (Protocol::Udp, own[0]),
            (Protocol::Tcp, own[1]),
            (Protocol::Tcp, SERVICES[0].into()),
            (Protocol::Udp, SERVICES[1].into()),
        ] {
            let client = Chatter::start(near.container.namespace(), protocol, (address, PORT).into())?;
            self.count_requests(client.local)?;
            clients.push(client);
        }
        Ok(Flows {
            _servers: servers,
            clients,
        })
    }

    /// Lets both hosts count the packets from a client's port, in the bridge and in the tunnel
    pub(super) fn count_requests(&self, client: SocketAddr) -> Result<()> {
        let [near, far, _] = &self.sites;
        // UDP, VXLAN, Ethernet, IP
        let bits = 8 * (8 + 8 + 14 + if client.is_ipv4() { 20 } else { 40 });
        let port = client.port();
        for (site, chain) in [(near, "output"), (far, "input")] {
            let rules = format!(
                "add counter inet judge bridge{port}; add counter inet judge tunnel{port}; \
                 add rule inet judge forward th sport {port} th dport {PORT} counter name bridge{port}; \
                 add rule inet judge {chain} udp dport {VXLAN_PORT} @th,{bits},16 {port} counter name tunnel{port}"
            );
            nft::apply(site.host.namespace(), &rules)?;
        }
        Ok(())
    }

    /// Returns the packets from a client's port that this part of each host has seen
    pub(super) fn seen(&self, part: Part, client: SocketAddr) -> Result<[u64; 2]> {
        let counter = match part {
            Part::Switch => format!("bridge{}", client.port()),
            Part::Tunnel => format!("tunnel{}", client.port()),
        };
        let seen = |site: &Site| nft::packets(site.host.namespace(), "inet judge", &counter);
        Ok([seen(&self.sites[0])?, seen(&self.sites[1])?])
    }

    /// Waits until all flows skip the kernel's VXLAN, if the accelerator is on, and else until none does
    pub(super) fn wait_usual(&self, flows: &Flows) -> Result<()> {
        self.wait_way(&flows.clients, Part::Tunnel, self.is_on)
    }

    /// Waits until a part of both hosts sees less than a fifth of the requests of each client, or all
    ///
    /// With short leases, it sees one request in 10 ms, which may be three quarters on a busy machine or in a guest.
    pub(super) fn wait_way(&self, clients: &[Chatter], part: Part, is_skipped: bool) -> Result<()> {
        let wait = |client: &Chatter| {
            wait_for("the flow takes its way", MEETING, || {
                let before = self.seen(part, client.local)?;
                // A request may be on the way.
                let first = client.heard().replies + 1;
                client.passes(200)?;
                let passed = client.heard().replies - first;
                let after = self.seen(part, client.local)?;
                for ((site, before), after) in self.sites.iter().zip(before).zip(after) {
                    let seen = after - before;
                    let fits = match is_skipped {
                        true if is_alone() && !backend::is_openvswitch() => 5 * seen < passed,
                        true => 4 * seen < 3 * passed,
                        false => seen >= passed,
                    };
                    ensure!(fits, "{} saw {seen} of {passed} from {}", site.host, client.local);
                }
                Ok(Look::Done(()))
            })
        };
        at_once(clients, wait).map(drop)
    }
}

/// Skips the scenario on a kernel that is too old, and shields the host's leases from other scenarios
pub(super) fn needs_accelerator(host: &Host) -> Result<()> {
    shield_leases(host)?;
    let status = host.status()?.accelerator.context("no accelerator")?;
    ensure!(
        status.state != AcceleratorState::Unavailable || !is_kernel_before([6, 1]),
        Skip("the accelerator needs Linux 6.1".to_owned())
    );
    Ok(())
}

pub(super) fn shield_leases(host: &Host) -> Result<()> {
    // By default, the end of any weaved on this kernel leaves new connections without events for a moment.
    if !is_guest() {
        host.namespace().sysctl("netfilter/nf_conntrack_events", "1")?;
    }
    Ok(())
}

impl Flows {
    pub(super) fn pass(&self) -> Result<()> {
        at_once(&self.clients, |client| client.passes(200)).map(drop)
    }

    /// Returns the client with UDP to the Service of nftables
    pub(super) fn of_service(&self) -> &[Chatter] {
        &self.clients[3..]
    }
}

/// Fails if a message passes that was sent later than a verdict from before this time lasts
pub(super) fn cease_after(clients: &[Chatter], change: Instant) -> Result<()> {
    for client in clients {
        let late = client
            .ceases()?
            .map(|last| last.saturating_duration_since(change));
        ensure!(
            late <= Some(promised_or(AFTER_AN_EVENT, WHEN_BUSY)),
            "{} passed for another {late:?}",
            client.local
        );
    }
    Ok(())
}
