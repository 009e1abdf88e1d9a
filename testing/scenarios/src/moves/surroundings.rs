//! A route beside the other settings of its hosts, and through the mishaps of its router.
//!
//! ```text
//! underlay ──┬────────┬────────┐
//!          worker   router   server
//! LAN                 └────────┘
//! ```

use std::net::{Ipv4Addr, UdpSocket};

use anyhow::{Context as _, Result, ensure};
use lab::judge::translated::{PORT, sees};
use lab::namespace::Namespace;
use lab::requirement::Kernel;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, scaled};
use lab::weave::{Launch, usual_path};
use serde_json::{Value, json};

use super::{ATTEMPT, ctl, eventually, refuses, wait_code, wait_listed};
use crate::cni::{Runtime, address_of};
use crate::faults::reports::sh;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "routes-beside-others",
    "a route works with a strict path filter, published ports, new labels, and a router that loses its state",
    act,
)
.on(Kernel::Any);

const LAN: &str = "192.168.102.0/24";
const SERVER: Ipv4Addr = Ipv4Addr::new(192, 168, 102, 3);
const EGRESS: &str = "192.168.102.100";

struct Stage {
    launch: Launch,
    router: Host,
    worker: Host,
    server: Host,
    client: Namespace,
}

fn act(lab: &mut Lab) -> Result<()> {
    let [router, worker, server] = lab.hosts_on_segment(["router", "worker", "server"])?;
    lab.segment(&[&router, &server], ETHERNET)?;
    router.namespace().sysctl("ipv4/ip_forward", "1")?;
    router.namespace().sysctl("ipv4/conf/all/rp_filter", "1")?;
    worker.sh(&format!("ip route add default via {}", server.address()?))?;
    let launch = Launch::plain().flag(&format!("--accept-routes={LAN}"));
    worker.launch(&launch)?;
    let launch = launch.peer(worker.address()?);
    router.launch(&launch)?;
    router.wait_path(&worker, usual_path(), PATIENCE)?;
    let client = lab.container("client")?;
    worker.attach(&client, &[])?;
    let client = client.namespace().clone();
    let stage = Stage {
        launch,
        router,
        worker,
        server,
        client,
    };

    stage.refusal_leaves_nothing().context("a refused route")?;
    // The router may advertise the LAN over which its neighbors reach it.
    for verb in ["advertise", "withdraw"] {
        eventually(verb, || {
            ctl(&stage.router, &format!("route {verb} 192.168.101.0/24"))
        })?;
    }
    ctl(&stage.router, &format!("route advertise {LAN}"))?;
    stage
        .leaves_as(&stage.router_source()?)
        .context("a strict path filter")?;
    refuses(&stage.worker, "ipam reserve inside 192.168.102.200/24", LAN)?;
    stage.publishes_ports(lab).context("published ports")?;
    stage.follows_labels().context("new labels")?;
    stage.loses_state().context("a lost state")?;
    stage.loses_own_source().context("a lost source")
}

impl Stage {
    /// Another program has locked the name of the table, so the route fails only after it was published
    fn refusal_leaves_nothing(&self) -> Result<()> {
        let lock =
            "exec nft --interactive < <(echo 'add table inet weave-routes { flags owner; }'; sleep 600)";
        let _locker = self.router.namespace().start(&["bash", "-c", lock])?;
        eventually("the table is locked", || {
            self.router.sh("nft list table inet weave-routes")
        })?;
        refuses(&self.router, &format!("route advertise {LAN}"), "nftables")?;
        wait_listed(&self.router, "route ls", <[Value]>::is_empty)?;
        ensure!(self.router.exposed()?.is_empty(), "the host stays exposed");
        Ok(())
    }

    /// The replies to a client inside the prefix have to return by the way of its requests
    fn publishes_ports(&self, lab: &mut Lab) -> Result<()> {
        let address = self.worker.address()?;
        self.server
            .sh(&format!("ip route add {address} dev eth0 src {SERVER}"))?;
        self.worker.sh(
            "nft 'add table ip ports; add chain ip ports in { type nat hook prerouting priority -100; }'",
        )?;
        // As kube-proxy does, another program sets a bit early, and needs exactly that mark later.
        self.worker.sh("nft 'add rule ip ports in meta mark set 0x4000
                  add chain ip ports on { type filter hook forward priority 0; }
                  add rule ip ports on ct state new iifname eth0 meta mark != 0x4000 drop'")?;
        let pod = "K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web;K8S_POD_UID=web";
        for (name, arguments, port) in [("podman", "", 8001), ("pod", pod, 8002)] {
            let container = lab.container(name)?;
            let runtime = Runtime {
                arguments,
                ..Runtime::new(&self.worker)?
            };
            let inside = address_of(&runtime.ok("ADD", (&container, "eth0"), &json!({}))?)?;
            self.worker.sh(&format!(
                "nft add rule ip ports in tcp dport {port} dnat to {inside}:{PORT}"
            ))?;
            let published = format!("{address}:{port}");
            sees(
                self.server.namespace(),
                &published,
                container.namespace(),
                &SERVER.to_string(),
            )?;
            sees(
                container.namespace(),
                &format!("{SERVER}:{PORT}"),
                self.server.namespace(),
                &self.router_source()?,
            )?;
        }
        self.answers_datagrams(address)?;
        self.server.sh(&format!("ip route del {address}")).map(drop)
    }

    /// As with Docker, the requests arrive on another interface, and the server's socket has no address
    fn answers_datagrams(&self, published: Ipv4Addr) -> Result<()> {
        self.worker.sh(&format!(
            "sysctl -w net.ipv4.ip_forward=1
             ip link add outer up type veth peer name outer netns {}
             ip address add 172.17.0.1/24 dev outer
             nft add rule ip ports in udp dport 5140 dnat to 172.17.0.2:514",
            self.client.name()
        ))?;
        sh(
            &self.client,
            "ip link set outer up; ip address add 172.17.0.2/24 dev outer
                          ip route add default via 172.17.0.1",
        )?;
        let bind = |namespace: &Namespace, address: (Ipv4Addr, u16)| -> Result<UdpSocket> {
            let socket = namespace.enter(|| Ok(UdpSocket::bind(address)?))?;
            socket.set_read_timeout(Some(scaled(PATIENCE)))?;
            Ok(socket)
        };
        let inside = bind(&self.client, (Ipv4Addr::UNSPECIFIED, 514))?;
        let caller = bind(self.server.namespace(), (SERVER, 0))?;
        caller.send_to(b"?", (published, 5140))?;
        let (_length, client) = inside.recv_from(&mut [0])?;
        ensure!(client == caller.local_addr()?, "the container sees {client}");
        inside.send_to(b"!", client)?;
        let (_length, origin) = caller.recv_from(&mut [0])?;
        ensure!(
            origin == (published, 5140).into(),
            "the reply comes from {origin}"
        );

        let callee = bind(self.server.namespace(), (SERVER, 0))?;
        inside.send_to(b"?", callee.local_addr()?)?;
        let (_length, origin) = callee.recv_from(&mut [0])?;
        ensure!(
            origin.ip().to_string() == self.router_source()?,
            "its own request comes from {origin}"
        );
        self.worker.sh("ip link delete outer").map(drop)
    }

    /// One socket sends throughout, so the router has a translation from before each change
    fn follows_labels(&self) -> Result<()> {
        self.advertise_egress(EGRESS)?;
        let bind =
            |namespace: &Namespace| namespace.enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT))?));
        let sender = bind(&self.client)?;
        let receiver = bind(self.server.namespace())?;
        receiver.set_read_timeout(Some(scaled(ATTEMPT)))?;
        let masqueraded = self.router_source()?;
        for (app, source) in [("billing", EGRESS), ("other", &masqueraded), ("billing", EGRESS)] {
            ctl(
                &self.worker,
                &format!("policy label {} app={app}", self.client.name()),
            )?;
            eventually(&format!("a datagram of {app} arrives from {source}"), || {
                sender.send_to(app.as_bytes(), (SERVER, PORT))?;
                let (_length, seen) = receiver.recv_from(&mut [0; 16])?;
                ensure!(seen.ip().to_string() == source, "the server sees {seen}");
                Ok(())
            })?;
        }
        Ok(())
    }

    fn loses_state(&self) -> Result<()> {
        let exposed = self.router.exposed()?;
        self.router.kill_weaved()?;
        std::fs::remove_dir_all(self.router.state_dir())?;
        self.router.launch(&self.launch)?;
        let adopted = self.router.exposed()?;
        ensure!(
            adopted == exposed,
            "the router had {exposed:?}, and has {adopted:?}"
        );
        eventually("the router advertises again", || self.advertise_egress(EGRESS))?;
        self.leaves_as(EGRESS)
    }

    fn loses_own_source(&self) -> Result<()> {
        let own = "192.168.102.101";
        ctl(
            &self.router,
            &format!("route withdraw {LAN} --selector=app=billing"),
        )?;
        self.router.sh(&format!("ip address add {own}/24 dev eth1"))?;
        self.advertise_egress(own)?;
        self.leaves_as(own)?;
        self.router.sh(&format!("ip address del {own}/24 dev eth1"))?;
        wait_code(&self.router, "router_fault")
    }

    fn advertise_egress(&self, source: &str) -> Result<()> {
        let line = format!("route advertise {LAN} --selector=app=billing --source={source}");
        ctl(&self.router, &line).map(drop)
    }

    fn leaves_as(&self, source: &str) -> Result<()> {
        sees(
            &self.client,
            &format!("{SERVER}:{PORT}"),
            self.server.namespace(),
            source,
        )
    }

    fn router_source(&self) -> Result<String> {
        let lan = self.router.legs().last().context("a host without links")?.address;
        Ok(lan.to_string())
    }
}
