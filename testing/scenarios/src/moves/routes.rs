//! Containers reach a LAN through two routers, and the selected ones under one egress address.
//!
//! ```text
//! underlay ──┬────────┬─────────┬─────────┬────────┐
//!          worker  refuser   router1   router2   server
//! LAN                           └─────────┴────────┘
//! ```
//!
//! The server is the default gateway of the first two hosts, so it also sees the packets that miss their route.

use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::ipv6::IpVersion;
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::PATIENCE;
use lab::weave::Launch;
use model::PathKind;
use serde_json::Value;

use super::workloads::{Workloads, describe_pods, only_open_port};
use super::{
    CLOSED_PORT, Connection, OPEN_PORT, Switch, Wire, ctl, ensure_lost, eventually, refuses, wait_code,
    wait_listed,
};
use crate::faults::reports::sh;
use crate::policies::{apply, policy};
use crate::scenario::Scenario;
use crate::why::wait_why;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "routes",
    "containers and pods use a route and an egress address, whose connections survive a router's stop and death",
    |lab| act(lab, Wire::Clear),
)
.on(Kernel::Any);

pub(crate) const ENCRYPTED: Scenario = Scenario::new(
    "routes-encrypted",
    "routes and egress addresses fail over between hosts with a password",
    |lab| act(lab, Wire::Encrypted),
)
.on(Kernel::Any);

const PREFIXES: [(IpVersion, &str); 2] = [
    (IpVersion::V4, "192.168.102.0/24"),
    (IpVersion::V6, "2001:db8:66::/64"),
];
const SERVER: Ipv4Addr = Ipv4Addr::new(192, 168, 102, 5);
const SILENT: Ipv4Addr = Ipv4Addr::new(192, 168, 102, 99);
const EGRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 102, 100);
const OTHER_EGRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 102, 101);
/// Prints the items of routes in a namespace, in an order that does not depend on their age
const STATE: &str = "{ ip rule; ip -brief address | xargs -n1; nft list tables; } | sort";
const SELECTOR: &str = "--selector=app=billing";

/// Arguments that `route advertise` refuses, each with a part of its message
const BAD_OFFERS: &[(&str, &str)] = &[
    ("0.0.0.0/0", "selector"),
    ("10.0.0.0/8", "selector"),
    (
        "192.168.102.0/24 --selector=app=a --source=192.168.102.5",
        "MAC address",
    ),
    (
        "2001:db8:66::/64 --selector=app=a --source=2001:db8:66::5",
        "MAC address",
    ),
    ("192.168.102.0/33", "192.168.102.0/33"),
    ("192.168.102.0/24 --source=192.168.102.100", "selector"),
    (
        "192.168.102.0/24 --selector=app=a --source=2001:db8:66::64",
        "source",
    ),
    (
        "192.168.102.0/24 --selector=a=1,b=1,c=1,d=1,e=1,f=1,g=1,h=1,i=1",
        "8",
    ),
];

/// A host with workloads of the selected app and of another one
struct Site {
    host: Host,
    billing: Workloads,
    other: Workloads,
}

struct Stage {
    launch: Launch,
    path: PathKind,
    underlay: Switch,
    lan: Switch,
    server: Host,
    router1: Site,
    router2: Site,
    worker: Site,
    /// Accepts no routes
    refuser: Site,
}

fn act(lab: &mut Lab, wire: Wire) -> Result<()> {
    let stage = Stage::new(lab, wire)?;
    for (arguments, text) in BAD_OFFERS {
        refuses(&stage.router1.host, &format!("route advertise {arguments}"), text)?;
    }
    wait_listed(&stage.router1.host, "route ls", <[Value]>::is_empty)?;
    stage.routes_all().context("a plain route")?;
    stage.translates_selected(lab).context("an egress address")?;
    stage.repairs_items().context("damage")?;
    stage.fails_over().context("failover")?;
    stage.changes_source().context("another egress address")?;
    stage.loses_packets().context("without a router")?;
    stage.leaves_nothing().context("the end of the routes")
}

fn exchange_all(connections: &[Connection]) -> Result<()> {
    connections.iter().try_for_each(Connection::exchange)
}

impl Stage {
    fn new(lab: &mut Lab, wire: Wire) -> Result<Self> {
        let [router1, router2, worker, refuser, server] =
            lab.hosts_on_segment(["router1", "router2", "worker", "refuser", "server"])?;
        let underlay = Switch::last(lab)?;
        lab.segment(&[&router1, &router2, &server], ETHERNET)?;
        lab.all_hosts().iter().try_for_each(Host::add_ipv6)?;
        for router in [&router1, &router2] {
            router.namespace().sysctl("ipv4/ip_forward", "1")?;
        }
        for version in IpVersion::ALL {
            for host in [&worker, &refuser] {
                host.sh(&format!(
                    "ip route add default via {}",
                    version.of(server.address()?)
                ))?;
            }
        }
        let accepted = PREFIXES.map(|(_version, prefix)| prefix).join(",");
        let launch = wire.launch().flag(&format!("--accept-routes={accepted}"));
        worker.launch(&launch)?;
        let launch = launch.peer(worker.address()?);
        router1.launch(&launch)?;
        router2.launch(&launch)?;
        refuser.launch(&wire.launch().peer(worker.address()?))?;
        for host in [&router2, &worker, &refuser] {
            router1.wait_path(host, wire.path(), PATIENCE)?;
        }
        apply(&worker, &[policy("clients", only_open_port())])?;
        Ok(Self {
            launch,
            path: wire.path(),
            underlay,
            lan: Switch::last(lab)?,
            server,
            router1: Site::new(lab, router1)?,
            router2: Site::new(lab, router2)?,
            worker: Site::new(lab, worker)?,
            refuser: Site::new(lab, refuser)?,
        })
    }

    fn routes_all(&self) -> Result<()> {
        for (_version, prefix) in PREFIXES {
            ctl(&self.router1.host, &format!("route advertise {prefix}"))?;
        }
        let masqueraded = self.router1.own_source()?;
        self.connect(&self.worker.other.both(), masqueraded)?;
        self.connect(&self.router1.other.both(), masqueraded)?;
        self.connect(&[&self.router2.other.container], masqueraded)?;
        // A host on the LAN keeps its direct way for pods, and no host uses the route itself.
        self.connect(&[&self.router2.other.pod], self.router2.own_source()?)?;
        self.connect(&[self.worker.host.namespace()], self.worker.own_source()?)?;
        self.connect(&[&self.refuser.other.pod], self.refuser.own_source()?)?;
        self.ensure_lost(&[&self.refuser.other.container], OPEN_PORT)?;
        self.ensure_lost(&self.worker.other.both(), CLOSED_PORT)?;
        let line = format!("{} {SERVER}", self.worker.other.container.name());
        wait_why(&self.worker.host, &line, |why| why.stdout.contains("router1"))?;
        self.gains_from_a_standby()?;
        for (_version, prefix) in PREFIXES {
            for router in [&self.router1, &self.router2] {
                ctl(&router.host, &format!("route withdraw {prefix}"))?;
            }
        }
        [&self.router1, &self.router2, &self.worker]
            .into_iter()
            .try_for_each(Site::wait_clean)
    }

    /// A masqueraded connection would not survive a handover
    fn gains_from_a_standby(&self) -> Result<()> {
        for (_version, prefix) in PREFIXES {
            ctl(&self.router2.host, &format!("route advertise {prefix}"))?;
        }
        self.worker.wait_routers(&self.router1, 1)?;
        let clients = self.worker.other.both();
        let connections = self.connect(&clients, self.router1.own_source()?)?;
        self.router1.host.restart_with(&[])?;
        exchange_all(&connections).context("after a restart")?;
        self.call_silent_machine(&self.worker.other.container)?;
        exchange_all(&connections).context("after one connection without a reply")?;
        drop(connections);

        self.lan.cut(&self.router1.host)?;
        self.connect(&clients, self.router2.own_source()?)
            .context("while the first router forwards nothing")?;
        wait_code(&self.worker.host, "route_standby_lost")?;
        self.lan.heal(&self.router1.host)
    }

    /// Makes one connection whose SYN is repeated for longer than a router's patience
    fn call_silent_machine(&self, client: &Namespace) -> Result<()> {
        let entry = format!("ip neighbor add {SILENT} lladdr 02:00:00:00:00:99 dev eth1");
        self.router1.host.sh(&entry)?;
        let address = (SILENT, OPEN_PORT).into();
        let outcome = client.enter(|| Ok(TcpStream::connect_timeout(&address, Duration::from_secs(7))))?;
        ensure!(outcome.is_err(), "{SILENT} answers");
        Ok(())
    }

    /// Each item of a route returns after damage
    fn repairs_items(&self) -> Result<()> {
        let container = &self.worker.billing.container;
        let router = self.router1.host.namespace();
        for (namespace, damage) in [
            (container, "ip rule flush protocol 87".to_owned()),
            (container, "nft delete table inet weave-replies".to_owned()),
            (
                self.worker.host.namespace(),
                "ip rule del priority 31210".to_owned(),
            ),
            (router, format!("ip address del {EGRESS}/32 dev eth1")),
            (router, "nft delete table inet weave-routes".to_owned()),
        ] {
            let state = || namespace.output(&["sh", "-c", STATE]);
            let before = state()?;
            sh(namespace, &damage)?;
            eventually(&format!("`{damage}` is undone"), || {
                let after = state()?;
                ensure!(after == before, "{after}\ninstead of\n{before}");
                Ok(())
            })?;
        }
        // systemd-networkd removes the rules of all other protocols.
        self.worker
            .host
            .sh("ip rule flush protocol 87; ip rule | grep ^31")
            .map(drop)
    }

    fn translates_selected(&self, lab: &mut Lab) -> Result<()> {
        self.router1.advertise_egress()?;
        self.router2.wait_routers(&self.router1, 0)?;
        self.router2.advertise_egress()?;
        self.worker.wait_routers(&self.router1, 1)?;
        let sites = [&self.router1, &self.router2, &self.worker];
        for site in sites {
            self.connect(&site.billing.both(), EGRESS)?;
            self.connect(&[&site.other.pod], site.own_source()?)?;
        }
        self.ensure_lost(&sites.map(|site| &site.other.container), OPEN_PORT)?;
        self.ensure_lost(&sites.map(|site| site.billing.both()).concat(), CLOSED_PORT)?;
        self.connect(&[&self.refuser.billing.pod], self.refuser.own_source()?)?;
        wait_code(&self.refuser.host, "route_unused")?;
        let late = Workloads::new(lab, &self.worker.host, "late", "billing")?;
        self.connect(&late.both(), EGRESS).map(drop)
    }

    fn fails_over(&self) -> Result<()> {
        let connections = self.connect(&self.worker.billing.both(), EGRESS)?;
        let survive = || exchange_all(&connections);
        let of_first = self.connect(&self.router1.billing.both(), EGRESS)?;
        let of_second = self.connect(&self.router2.billing.both(), EGRESS)?;
        self.router1.host.stop()?;
        survive().context("after a stop")?;
        exchange_all(&of_second).context("on the new router")?;
        // Only the kernel's path works without weaved.
        if self.path == PathKind::Fastdp {
            exchange_all(&of_first).context("on the stopped router")?;
        }
        self.router1.host.launch(&self.launch)?;
        self.worker.wait_routers(&self.router2, 1)?;
        for router in [&self.router1, &self.router2] {
            self.connect(&router.billing.both(), EGRESS)?;
        }
        survive().context("after the return")?;
        exchange_all(&of_first).context("on the former router")?;
        let addresses = self.router1.host.sh("ip -brief address")?;
        ensure!(
            !addresses.contains(&EGRESS.to_string()),
            "the standby has\n{addresses}"
        );

        self.router2.host.kill_weaved()?;
        self.underlay.cut(&self.router2.host)?;
        self.lan.cut(&self.router2.host)?;
        survive().context("after a death")?;
        self.connect(&self.router1.billing.both(), EGRESS).map(drop)
    }

    /// The worker's weaved is stopped, so its containers go on sending to the next hop of the former source
    fn changes_source(&self) -> Result<()> {
        // Only the kernel's path works without weaved.
        if self.path != PathKind::Fastdp {
            return Ok(());
        }
        self.worker.host.stop()?;
        self.router1.advertise_source(OTHER_EGRESS)?;
        let container = &self.worker.billing.container;
        let shown = container.run(&["ip", "-4", "-brief", "address"])?;
        let mut words = shown.stdout.split([' ', '/']);
        let address = words
            .find(|word| word.starts_with("10."))
            .context("the container has no address")?;
        // There is one set for each version of IP.
        let lookups =
            [0, 1].map(|set| format!("nft get element inet weave-routes clients-{set} '{{ {address} }}'"));
        self.router1
            .host
            .sh(&lookups.join(" || "))
            .context("the router would masquerade a selected container")?;
        self.worker.host.launch(&self.launch)?;
        self.connect(&self.worker.billing.both(), OTHER_EGRESS)?;
        self.router1.advertise_egress()?;
        self.connect(&self.worker.billing.both(), EGRESS).map(drop)
    }

    fn loses_packets(&self) -> Result<()> {
        self.lan.set_port(&self.router1.host, &["down"])?;
        wait_code(&self.router1.host, "router_fault")?;
        wait_code(&self.worker.host, "route_down")?;
        self.router1.host.sh(&format!("! ip address | grep {EGRESS}/"))?;
        self.ensure_lost(&self.worker.billing.both(), OPEN_PORT)?;
        self.connect(&[&self.worker.other.pod], self.worker.own_source()?)?;
        self.lan.set_port(&self.router1.host, &["up"])?;
        self.connect(&self.worker.billing.both(), EGRESS).map(drop)
    }

    fn leaves_nothing(&self) -> Result<()> {
        eventually("the dead router is removed", || {
            ctl(&self.worker.host, "rmpeer router2")
        })?;
        for (_version, prefix) in PREFIXES {
            ctl(&self.router1.host, &format!("route withdraw {prefix} {SELECTOR}"))?;
        }
        wait_listed(&self.worker.host, "route ls", <[Value]>::is_empty)?;
        self.router1.wait_clean()?;
        self.worker.wait_clean()?;
        self.connect(&[&self.worker.billing.pod], self.worker.own_source()?)?;

        self.router1.advertise_egress()?;
        self.connect(&self.worker.billing.both(), EGRESS)?;
        for site in [&self.worker, &self.router1] {
            ctl(&site.host, "reset --force")?;
            site.wait_clean().context("after a reset")?;
        }
        wait_listed(&self.refuser.host, "route ls", <[Value]>::is_empty)
    }

    /// Waits until the server sees each client with this source, in both versions of IP
    fn connect(&self, clients: &[&Namespace], source: Ipv4Addr) -> Result<Vec<Connection>> {
        let server = self.server.namespace();
        let pairs = clients
            .iter()
            .flat_map(|client| IpVersion::ALL.map(|version| (client, version)));
        pairs
            .map(|(client, version)| Connection::wait(client, version.of(SERVER), server, version.of(source)))
            .collect()
    }

    fn ensure_lost(&self, clients: &[&Namespace], port: u16) -> Result<()> {
        IpVersion::ALL
            .into_iter()
            .try_for_each(|version| ensure_lost(clients, version.at(SERVER, port), self.server.namespace()))
    }
}

impl Site {
    fn new(lab: &mut Lab, host: Host) -> Result<Self> {
        describe_pods(&host)?;
        Ok(Self {
            billing: Workloads::new(lab, &host, "billing", "billing")?,
            other: Workloads::new(lab, &host, "other", "other")?,
            host,
        })
    }

    /// Returns the source of the host's own packets to the server
    fn own_source(&self) -> Result<Ipv4Addr> {
        Ok(self.host.legs().last().context("a host without links")?.address)
    }

    fn advertise_egress(&self) -> Result<()> {
        self.advertise_source(EGRESS)
    }

    fn advertise_source(&self, source: Ipv4Addr) -> Result<()> {
        for (version, prefix) in PREFIXES {
            ctl(
                &self.host,
                &format!(
                    "route advertise {prefix} {SELECTOR} --source={}",
                    version.of(source)
                ),
            )?;
        }
        Ok(())
    }

    /// Waits until the host lists both routes with this active router and this number of standbys
    fn wait_routers(&self, active: &Self, standbys: usize) -> Result<()> {
        let is_settled = |route: &Value| {
            let routers = route["routers"].as_array().into_iter().flatten();
            route["active"]["nickname"] == active.host.name()
                && routers.filter(|router| router["state"] == "standby").count() == standbys
        };
        wait_listed(&self.host, "route ls", |routes| {
            routes.len() == PREFIXES.len() && routes.iter().all(is_settled)
        })
    }

    /// Waits until the kernel has no rule, route, table or floating address for the host and its containers
    fn wait_clean(&self) -> Result<()> {
        let script =
            "{ ip -4 rule; ip -6 rule; ip route show table all; } | grep -E '(lookup|table) [0-9]|proto 87'
                      ip -oneline address show scope global | grep -E '/(32|128) '
                      nft list tables | grep -E 'weave-(routes|replies)'";
        for namespace in [
            self.host.namespace(),
            &self.billing.container,
            &self.other.container,
        ] {
            eventually(&format!("nothing is left in {}", namespace.name()), || {
                let left = namespace.run(&["sh", "-c", script])?;
                ensure!(left.stdout.is_empty() && left.stderr.is_empty(), "{left}");
                Ok(())
            })?;
        }
        Ok(())
    }
}
