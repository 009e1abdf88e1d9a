//! A host with every feature in use that shows in its status, its flows or its state.
//!
//! A new feature belongs here, so that the clients and the weaved of releases meet it.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result, ensure};
use api::PortProtocol::{Tcp, Udp};
use api::routes;
use lab::ipv6::PREFIX_FLAG;
use lab::judge::conversation::{Conversation, Way};
use lab::judge::reach::{self, Probe, Station};
use lab::judge::{dig, nft};
use lab::requirement::Skip;
use lab::site::Site;
use lab::topology::{Container, ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, Version};
use releases::{Release, V0_4_0, V0_5_0};
use serde_json::{Value, json};

use crate::cni::{Runtime, address_of};
use crate::direct;
use crate::policies::{apply, only};
use crate::state::call;

/// Value of `CNI_ARGS` for the pod
pub(super) const POD: &str = "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=cart;K8S_POD_UID=1";

/// Options that every release since 0.2.0 has
const PASSWORD: &str = "a password for every feature";
const SUBNET: &str = "--ipalloc-default-subnet=10.32.0.0/24";
const TRUSTED: &str = "--trusted-subnets=192.168.0.0/16";

const LATER_FLAGS: [&str; 4] = [
    "--mesh=ring",
    "--kubernetes",
    "--metrics-address=127.0.0.1:6782",
    "--status-addr=127.0.0.1:6784",
];

/// Address that the host translates to `web`, as kube-proxy does
const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 1);

/// Address outside the network that has a name
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(10, 0, 5, 7);

/// The network behind the host, the host's address there, and that of a server
const LAN: &str = "198.51.100.0/24";
const ROUTER: &str = "198.51.100.1/24";
const SERVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 7);

/// The route to it is only for `web`, which has this egress address
const SELECTOR: &str = "--selector=app=web";
const SOURCE: &str = "--source=198.51.100.100";

/// Positions among the stations: `web` is on the far host, and all others are on the near one or behind it
const WEB: usize = 0;
const OTHER: usize = 1;
const DB: usize = 2;
const CART: usize = 3;
const HOST: usize = 4;

/// The host, and its partner among the others
#[derive(Debug)]
pub(super) struct Features {
    /// The host with every feature, and its container without labels
    pub(super) near: Site,
    /// A host that it reaches by a direct path on demand, with the container `web`
    pub(super) far: Site,
    /// The container of CNI
    pub(super) pod: Container,
    /// Addresses of the hosts; all others have joined the first
    pub(super) addresses: Vec<Ipv4Addr>,
    stations: Vec<Station>,
    /// The host advertises the route to its LAN
    has_route: bool,
}

impl Features {
    /// Starts a sparse mesh of this version, and uses every feature on one of its hosts
    pub(super) fn start(lab: &mut Lab, version: Version) -> Result<Self> {
        let has_route = is_since(version, V0_5_0);
        let sites = direct::start(lab, |number| {
            let common = Launch::plain().version(version).password(PASSWORD).flag(SUBNET);
            let prefix = is_since(version, V0_4_0).then_some(PREFIX_FLAG);
            let mut launch = LATER_FLAGS.into_iter().chain(prefix).fold(common, Launch::flag);
            if has_route {
                launch = launch.flag(&format!("--accept-routes={LAN}"));
            }
            // The paths to the first host are encrypted.
            if number == 0 { launch } else { launch.flag(TRUSTED) }
        })?;
        let seed = &sites[0].host;
        if let Some(reason) = nft::lacks_masquerading(seed.namespace())? {
            return Err(Skip(reason).into());
        }
        ban_a_host(lab, seed, version)?;
        direct::agree(&sites)?;
        // The first host is a neighbor of all others, so it is neither of the two.
        let (near, far, _relay) = direct::relayed_pair(&sites, |_far| true)?;
        let host = &near.host;

        let db = lab.container("db")?;
        let name = db.namespace().name();
        let db_address = host.ctl_address(&["attach", "--label=app=db", "--hostname=db", name])?;
        if is_since(version, V0_5_0) {
            host.ctl(&["ipam", "reserve", "db", &db_address.to_string()])?;
        }
        let web = far.container.namespace().name();
        far.host.ctl(&["policy", "label", web, "app=web"])?;
        apply(host, &[only("web", "db")])?;
        host.ctl(&["dns-add", &OUTSIDE.to_string(), "-h", "outside"])?;
        let scopes = "--expose-to=underlay,docker,192.0.2.0/24";
        let gateway = host.ctl_address(&["expose", "-h", "gateway", scopes])?;
        let server = lab.container("server")?;
        if has_route {
            advertise_route(host, &server)?;
        }
        let pod = lab.container("cart")?;
        let pod_address = add_pod(host, &pod, far.address)?;
        act_as_docker(host)?;
        call(
            host,
            routes::CONNECT.path,
            Some(&json!({"peers": ["127.0.0.1:7000"]})),
        )?;
        let socket = host.socket().display().to_string();
        host.sh(&format!(
            "echo 'the next password for every feature' | weavectl --socket {socket} password add"
        ))?;

        let stations = [
            (far.container.namespace(), far.address),
            (near.container.namespace(), near.address),
            (db.namespace(), db_address),
            (pod.namespace(), pod_address),
            (host.namespace(), gateway),
            (server.namespace(), SERVER),
        ];
        let stations = stations.map(|(namespace, address)| Station::open(namespace, address));
        Ok(Self {
            near: near.clone(),
            far: far.clone(),
            pod,
            addresses: sites
                .iter()
                .map(|site| site.host.address())
                .collect::<Result<_>>()?,
            stations: stations.into_iter().collect::<Result<_>>()?,
            has_route,
        })
    }

    /// Withdraws the route, if there is one, and removes its option, as the way back to a release without routes needs
    pub(super) fn end_route(&mut self) -> Result<()> {
        if !self.has_route {
            return Ok(());
        }
        self.near.host.ctl(&["route", "withdraw", LAN, SELECTOR])?;
        wait_until("the route has left the container", PATIENCE, || {
            Ok(!self
                .far
                .container
                .namespace()
                .output(&["ip", "route", "show", "table", "all"])?
                .contains(LAN))
        })?;
        self.near.host.restart_with(&["--default", "accept-routes"])?;
        self.has_route = false;
        Ok(())
    }

    /// Returns the options of the host that every release since 0.2.0 has
    pub(super) fn oldest_options(&self) -> Launch {
        let launch = Launch::plain().password(PASSWORD).peer(self.addresses[0]);
        launch.flag(SUBNET).flag(TRUSTED)
    }

    /// Waits until packets and DNS show that all features work
    pub(super) fn work(&self) -> Result<()> {
        let talk = Conversation::start(&self.near, &self.far)?;
        talk.wait_way(Way::Kernel, PATIENCE).context("the direct path")?;
        talk.finish()?;
        self.resolves()?;
        let other = self.stations[OTHER].address;
        self.connect(&[(CART, SERVICE, 80, true), (HOST, other, 80, true)])?;
        if self.has_route {
            self.connect(&[(WEB, SERVER, 80, true)]).context("the route")?;
        }
        self.isolate(true)
    }

    /// Waits until the containers reach each other, with or without the limits of the policies
    pub(super) fn isolate(&self, is_enforced: bool) -> Result<()> {
        let address = |station: usize| self.stations[station].address;
        self.connect(&[
            (WEB, address(OTHER), 80, true),
            (WEB, address(DB), 80, true),
            (OTHER, address(DB), 80, !is_enforced),
            (CART, address(DB), 80, !is_enforced),
            (WEB, address(CART), 80, true),
            (WEB, address(CART), 81, !is_enforced),
        ])
    }

    /// Waits until the far host resolves the name of `db`, which the near one has
    pub(super) fn resolves(&self) -> Result<()> {
        let server = SocketAddr::from((Ipv4Addr::LOCALHOST, 6753));
        wait_until("the name of db resolves", PATIENCE, || {
            let answer = dig::ask(self.far.host.namespace(), server, &["db.weave.local"])?;
            Ok(answer.addresses()? == [self.stations[DB].address])
        })
        .map(drop)
    }

    /// Waits for the expected results of connections from stations to addresses and ports
    fn connect(&self, connections: &[(usize, Ipv4Addr, u16, bool)]) -> Result<()> {
        let probes = connections.iter().flat_map(|&(from, to, port, expected)| {
            [Tcp, Udp].map(|protocol| Probe {
                from,
                to,
                service: (protocol, port),
                expected,
            })
        });
        reach::wait(&self.stations, &probes.collect::<Vec<_>>(), PATIENCE)
    }
}

/// Returns the configuration of CNI for the pod
pub(super) fn cni_fields() -> Value {
    json!({
        "runtimeConfig": {"aliases": {"weave": ["cart"]}},
        "ipam": {"routes": [{"dst": "0.0.0.0/0"}]},
    })
}

/// Returns true if a version has the features of a release
fn is_since(version: Version, first: Release) -> bool {
    match version {
        Version::This | Version::Previous => true,
        Version::Released(release) => release.is_since(first),
    }
}

/// Puts a server on a LAN behind the host, which becomes its router
fn advertise_route(host: &Host, server: &Container) -> Result<()> {
    let (router, server) = (host.namespace(), server.namespace());
    let pair = ["link", "add", "lan", "up", "type", "veth", "peer", "eth0"];
    router.ip(&[&pair[..], &["netns", server.name()]].concat())?;
    router.ip(&["address", "add", ROUTER, "dev", "lan"])?;
    router.sysctl("ipv4/ip_forward", "1")?;
    server.ip(&["link", "set", "eth0", "up"])?;
    server.ip(&["address", "add", &format!("{SERVER}/24"), "dev", "eth0"])?;
    host.ctl(&["route", "advertise", LAN, SELECTOR, SOURCE]).map(drop)
}

/// Lets a further host join, and bans it
fn ban_a_host(lab: &mut Lab, seed: &Host, version: Version) -> Result<()> {
    let banned = lab.host("h8")?;
    lab.link(seed, &banned, ETHERNET)?;
    let launch = Launch::plain().version(version).password(PASSWORD);
    let launch = launch.flag("--no-discovery").flag("--ipalloc-range=none");
    banned.launch(&launch.peer(seed.address_for(&banned)?))?;
    seed.wait_path(&banned, model::PathKind::Sleeve, PATIENCE)?;
    // The path can be up before the topology has the nickname.
    wait_until("the host is banned", PATIENCE, || {
        seed.ctl(&["rmpeer", "--ban", banned.name()]).map(|_output| true)
    })?;
    banned.stop()
}

/// Adds a pod with a policy and a Service, as the runtime, weave-kube and kube-proxy do; returns its address
fn add_pod(host: &Host, pod: &Container, server: Ipv4Addr) -> Result<Ipv4Addr> {
    let ports = [Tcp, Udp].map(|protocol| json!({"name": "http", "protocol": protocol, "port": 80}));
    let allowed = [Tcp, Udp].map(|protocol| json!({"protocol": protocol, "port": "http"}));
    let objects = json!({
        "namespace/shop": {"namespace": {"labels": {"team": "shop"}}},
        "pod/shop/cart": {"pod": {"uid": "1", "labels": {"app": "cart"}, "ports": ports}},
        "policy/shop/pods": {"policy": {"spec": {"podSelector": {}, "ingress": [{"ports": allowed}]}}},
    });
    let update = json!({"replaces": true, "objects": objects});
    call(host, routes::UPDATE_CLUSTER.path, Some(&update))?;
    let result = Runtime::of(host, Version::This, POD)?.ok("ADD", (pod, "eth0"), &cni_fields())?;
    let scopes = call(host, routes::STATUS.path, None)?["host"]["exposed_to"].to_string();
    ensure!(
        scopes.contains("published"),
        "CNI has exposed the host to {scopes}"
    );
    host.sh(&format!(
        "nft 'table ip proxy {{ chain services {{ type nat hook prerouting priority -100
            ip daddr {SERVICE} dnat to {server}
        }}
        }}'"
    ))?;
    Ok(address_of(&result)?.parse()?)
}

/// Sends the requests of weave-docker for two networks, an endpoint that waits for its container, and a reservation
fn act_as_docker(host: &Host) -> Result<()> {
    let subnet = call(host, routes::CLAIM_SUBNET.path, Some(&json!({"name": "shop"})))?;
    let networks = json!({"networks": [{"subnet": subnet, "name": "shop"}, {"subnet": "10.42.9.0/24"}]});
    let endpoint = json!({"container": "endpoint", "addresses": ["net:10.42.9.0/24"], "name": "endpoint"});
    let reservation = json!({"address": "net:default", "container": "held:reserved"});
    for (path, request) in [
        (routes::SET_NETWORKS.path, networks),
        (routes::CREATE_ENDPOINT.path, endpoint),
        (routes::RESERVE_ADDRESS.path, reservation),
    ] {
        call(host, path, Some(&request))?;
    }
    Ok(())
}
