//! The same steps with and without the accelerator, under busy flows; counters of nftables show which is in use.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::AcceleratorState;
use lab::fault::{self, Traffic};
use lab::judge::chatter::{Chatter, EchoServer, Protocol};
use lab::judge::{nft, translated};
use lab::ordinary;
use lab::parallel::at_once;
use lab::requirement::Skip;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::wait::{Look, is_alone, wait_for, wait_until};
use lab::weave::{Launch, MEETING, VXLAN_PORT};
use model::PathKind::{Fastdp, Sleeve};
use model::Vni;

use crate::faults::reports::sh;
use crate::scenario::{Scenario, Timed};

pub(crate) const DIFFERENCES: Scenario = Scenario::new(
    "accelerator",
    "Services, rules, shaping, strangers, paths, kill -9 and a moved MAC: the same with and without the accelerator",
    differences,
).timed(Timed::Always);

pub(crate) const CONNTRACK: Scenario = Scenario::new(
    "accelerator-and-conntrack",
    "after gigabytes that conntrack has not seen, an idle connection keeps its entry, and its reset is valid",
    conntrack,
);

/// Time for which the accelerator repeats a verdict
const LIFETIME: Duration = Duration::from_millis(10);

const PORT: u16 = 7000;
const SERVICE: &str = "10.96.0.1";

/// Rules as strict as those of ufw and kube-proxy, and a chain for the steps
const RULES: &str = "table inet judge { chain step {}; chain forward { \
    type filter hook forward priority -20; ct state invalid drop; jump step; }; }";

/// Two members with traffic, and a stranger
struct Stage {
    sites: [Site; 3],
    spare: Container,
    is_on: bool,
}

/// Servers on the far site, and a client for each protocol and IP version; the first has UDP and IPv4
struct Flows {
    _servers: Vec<EchoServer>,
    clients: Vec<Chatter>,
}

fn differences(lab: &mut Lab) -> Result<()> {
    let stages = [Stage::create(lab, true)?, Stage::create(lab, false)?];
    let lone = Site::create(lab, "lone")?;
    let _chatter = alone(&lone, &lab.container("local")?)?;
    let run = |stage: &Stage| {
        stage
            .run()
            .with_context(|| format!("accelerator on: {}", stage.is_on))
    };
    at_once(&stages, run)?;
    let flows = lone.host.flows()?;
    ensure!(
        flows.iter().any(|flow| flow.connection.is_some()),
        "a host without peers has no flow"
    );
    Ok(())
}

/// Starts traffic between two containers of a host without peers, whose weaved has nothing else to do
fn alone(site: &Site, other: &Container) -> Result<(EchoServer, Chatter)> {
    site.host.launch_with_bridge(Launch::plain())?;
    site.attach()?;
    site.host.attach(other, &["10.32.0.200/24"])?;
    let address = SocketAddr::from((site.address, PORT));
    let server = EchoServer::start(site.container.namespace(), address)?;
    Ok((server, Chatter::start(other.namespace(), Protocol::Udp, address)?))
}

impl Stage {
    fn create(lab: &mut Lab, is_on: bool) -> Result<Self> {
        let state = if is_on { "on" } else { "off" };
        let names = ["near", "far", "stranger"].map(|name| format!("{name}-{state}"));
        let sites = ordinary::sites(lab, names.each_ref().map(String::as_str))?;
        let mut launch = ordinary::launch(&sites[..2])?;
        if !is_on {
            launch = launch.flag("--accelerator=off");
        }
        at_once(&sites[..2], |site| site.host.launch_with_bridge(launch.clone()))?;
        for (number, site) in (1..).zip(&sites[..2]) {
            site.attach()?;
            let ipv6 = format!("ip address add fd00::{number}/64 dev ethwe nodad");
            sh(site.container.namespace(), &ipv6)?;
            nft::apply(site.host.namespace(), RULES)?;
        }
        let status = sites[0].host.status()?.accelerator.context("no accelerator")?;
        ensure!(
            status.state != AcceleratorState::Unavailable || !lab::requirement::is_kernel_before([6, 6]),
            Skip("the accelerator needs Linux 6.6".to_owned())
        );
        sites[0].host.wait_path(&sites[1].host, Fastdp, MEETING)?;
        let spare = lab.container(&format!("spare-{state}"))?;
        Ok(Self { sites, spare, is_on })
    }

    fn run(&self) -> Result<()> {
        type Step = fn(&Stage, &Flows) -> Result<()>;
        let flows = self.flows()?;
        let steps: [(&str, Step); 8] = [
            ("reports", Self::reports),
            ("Service", Self::service),
            ("deny rule", Self::deny_rule),
            ("changed header", Self::changed_header),
            ("shaping", Self::shaping),
            ("stranger", Self::stranger),
            ("change of path", Self::change_of_path),
            ("moved MAC", Self::moved_mac_and_kill),
        ];
        for (name, step) in steps {
            self.wait_way(&flows, self.is_on)
                .with_context(|| format!("before: {name}"))?;
            step(self, &flows).context(name)?;
        }
        Ok(())
    }

    fn flows(&self) -> Result<Flows> {
        let [near, far, _] = &self.sites;
        let (mut servers, mut clients) = (Vec::new(), Vec::new());
        for address in [IpAddr::from(far.address), "fd00::2".parse()?] {
            let server = SocketAddr::new(address, PORT);
            servers.push(EchoServer::start(far.container.namespace(), server)?);
            for (protocol, name) in [(Protocol::Udp, "udp"), (Protocol::Tcp, "tcp")] {
                let client = Chatter::start(near.container.namespace(), protocol, server)?;
                let (counter, port) = (format!("seen{}", clients.len()), client.local.port());
                let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
                let rule = format!(
                    "add counter inet judge {counter}; add rule inet judge forward meta nfproto {family} \
                     {name} sport {port} {name} dport {PORT} counter name {counter}"
                );
                for site in [near, far] {
                    nft::apply(site.host.namespace(), &rule)?;
                }
                clients.push(client);
            }
        }
        Ok(Flows {
            _servers: servers,
            clients,
        })
    }

    /// Waits until the packet filters of both hosts see less than a fifth of the requests of each flow, or all
    ///
    /// They see one request in each [`LIFETIME`], which may be three quarters on a busy machine.
    fn wait_way(&self, flows: &Flows, is_accelerated: bool) -> Result<()> {
        let wait = |&(number, client): &(usize, &Chatter)| {
            let seen =
                |site: &Site| nft::packets(site.host.namespace(), "inet judge", &format!("seen{number}"));
            wait_for("the flow takes its way", MEETING, || {
                let before = [seen(&self.sites[0])?, seen(&self.sites[1])?];
                // A request may be on the way.
                let first = client.heard().replies + 1;
                client.passes(200)?;
                let passed = client.heard().replies - first;
                for (site, before) in self.sites.iter().zip(before) {
                    let seen = seen(site)? - before;
                    let fits = match is_accelerated {
                        true if is_alone() => 5 * seen < passed,
                        true => 4 * seen < 3 * passed,
                        false => seen >= passed,
                    };
                    ensure!(
                        fits,
                        "the filter of {} saw {seen} of {passed} from {}",
                        site.host,
                        client.local
                    );
                }
                Ok(Look::Done(()))
            })
        };
        at_once(&flows.clients.iter().enumerate().collect::<Vec<_>>(), wait).map(drop)
    }

    fn reports(&self, flows: &Flows) -> Result<()> {
        let host = &self.sites[0].host;
        wait_until("the dump has each flow, if any", MEETING, || {
            let dump = host.ctl(&["flows", "dump"])?;
            let is_right = |client: &Chatter| dump.contains(&format!("({}->", client.local)) == self.is_on;
            Ok(flows.clients.iter().all(is_right))
        })?;
        let top = host.ctl(&["top", "--count=1", "--interval=1"])?;
        ensure!(top.contains("pair") == self.is_on, "{top}");
        let liberal = host.sh("cat /proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal")?;
        ensure!(liberal.trim() == "0", "a setting of the host has changed");
        Ok(())
    }

    /// A reply that skipped the host's NAT would have the server's address, which the client refuses
    fn service(&self, _flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        near.host.ctl(&["expose", "10.32.0.100/12"])?;
        let rule = format!(
            "iptables -t nat -A PREROUTING -d {SERVICE} -j DNAT --to {}",
            far.address
        );
        sh(near.host.namespace(), &rule)?;
        let client = near.container.namespace();
        client.ip(&["route", "add", SERVICE, "via", "10.32.0.100"])?;
        at_once(&[Protocol::Tcp, Protocol::Udp], |protocol| {
            Chatter::start(client, *protocol, SocketAddr::new(SERVICE.parse()?, PORT))?.passes(1000)
        })
        .map(drop)
    }

    fn deny_rule(&self, flows: &Flows) -> Result<()> {
        let host = self.sites[1].host.namespace();
        nft::apply(host, "add rule inet judge step th dport 7000 drop")?;
        flows.cease_after(Instant::now())?;
        nft::apply(host, "flush chain inet judge step")
    }

    fn changed_header(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        let rules = "add rule inet judge step ip dscp set af11; add rule inet judge step ip6 dscp set af11";
        nft::apply(near.host.namespace(), rules)?;
        flows.pass()?;
        let counter = "table inet t { counter plain {}; chain in { type filter hook input priority 0; \
            th dport 7000 ip dscp 0 counter name plain; th dport 7000 ip6 dscp 0 counter name plain; }; }";
        nft::apply(far.container.namespace(), counter)?;
        flows.pass()?;
        let plain = nft::packets(far.container.namespace(), "inet t", "plain")?;
        ensure!(plain == 0, "{plain} packets have missed the rule");
        nft::apply(near.host.namespace(), "flush chain inet judge step")
    }

    /// Both directions as the CNI plugin `bandwidth` shapes them, with no rate at all
    fn shaping(&self, flows: &Flows) -> Result<()> {
        let host = &self.sites[0].host;
        let port = host
            .attachments()?
            .into_iter()
            .rev()
            .find_map(|it| it.host_interface);
        let port = port.context("no port")?;
        host.sh(&format!(
            "tc qdisc add dev {port} root tbf rate 8bit burst 1 limit 1"
        ))?;
        flows.cease_after(Instant::now())?;
        host.sh(&format!("tc qdisc delete dev {port} root"))?;
        self.wait_way(flows, self.is_on)?;
        host.sh(&format!(
            "tc qdisc add dev {port} ingress &&
             tc filter add dev {port} ingress u32 match u32 0 0 action mirred egress redirect dev vpn0"
        ))?;
        flows
            .clients
            .iter()
            .try_for_each(|client| client.ceases().map(drop))?;
        host.sh(&format!("tc qdisc delete dev {port} ingress")).map(drop)
    }

    /// Its frames are exactly those of a running flow
    fn stranger(&self, flows: &Flows) -> Result<()> {
        let ([near, far, stranger], client) = (&self.sites, &flows.clients[0]);
        let vni = u32::from(Vni::new(far.host.short_id()?, near.host.short_id()?));
        let tunnel = format!(
            "ip link add vx address {} up type vxlan id {vni} remote {} dstport {VXLAN_PORT}
             ip address add {} dev vx; ip neighbor add {} lladdr {} dev vx",
            far.container.mac()?,
            near.host.address()?,
            far.cidr(),
            near.address,
            near.container.mac()?
        );
        sh(stranger.host.namespace(), &tunnel)?;
        let bind = || Ok(std::net::UdpSocket::bind((far.address, PORT))?);
        let socket = stranger.host.namespace().enter(bind)?;
        for _ in 0..100 {
            socket.send_to(&[0xff; 8], client.local)?;
        }
        wait_until("the frames are counted as dropped", MEETING, || {
            Ok(nft::packets(near.host.namespace(), "inet weave", "unproved")? >= 100)
        })?;
        flows.pass()?;
        ensure!(client.heard().foreign == 0, "frames of a stranger arrived");
        Ok(())
    }

    fn change_of_path(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        let witness = near.witness(far)?;
        let cut = fault::cut(&near.host, &far.host, Traffic::Udp(VXLAN_PORT))?;
        witness.follows(&far.host, Sleeve)?;
        self.wait_way(flows, self.is_on)?;
        cut.heal()?;
        witness.follows(&far.host, Fastdp)
    }

    /// The old station stays silent on its port, so nothing but the bridge knows of the move
    fn moved_mac_and_kill(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        far.host.kill_weaved()?;
        flows.pass().context("after kill -9")?;

        let silence = "table inet s { chain out { type filter hook output priority 0; policy drop; }; }";
        nft::apply(far.container.namespace(), silence)?;
        far.container
            .namespace()
            .ip(&["link", "set", "ethwe", "arp", "off"])?;
        flows.clients[0].ceases()?;
        near.host.sh(&format!(
            "ip link add moved master weave up type veth peer name eth0 address {} netns {}",
            far.container.mac()?,
            self.spare.pid()
        ))?;
        let spare = self.spare.namespace();
        sh(
            spare,
            &format!("ip link set eth0 up; ip address add {} dev eth0", far.cidr()),
        )?;
        let _server = EchoServer::start(spare, (far.address, PORT).into())?;
        spare.output(&["ping", "-c1", "-w50", &near.address.to_string()])?;
        flows.clients[0].passes(1000)
    }
}

impl Flows {
    fn pass(&self) -> Result<()> {
        at_once(&self.clients, |client| client.passes(200)).map(drop)
    }

    /// Fails if a message passes that was sent later than a verdict from before this time lasts
    fn cease_after(&self, change: Instant) -> Result<()> {
        for client in &self.clients {
            let late = client
                .ceases()?
                .map(|last| last.saturating_duration_since(change));
            ensure!(
                late <= Some(LIFETIME),
                "{} passed for another {late:?}",
                client.local
            );
        }
        Ok(())
    }
}

fn conntrack(lab: &mut Lab) -> Result<()> {
    let [near, far, _] = &Stage::create(lab, true)?.sites;
    let (mut client, mut server) = translated::connect(
        near.container.namespace(),
        &format!("{}:{}", far.address, translated::PORT),
        far.container.namespace(),
    )?;
    let local = Some(client.local_addr()?);
    let has_flow = |site: &Site| {
        let mut flows = site.host.flows()?.into_iter();
        anyhow::Ok(flows.any(|flow| flow.connection.map(|connection| connection.source) == local))
    };
    let mut block = vec![0; 1 << 16];
    let mut exchange = |length: usize| {
        client.write_all(&block[..length])?;
        server.read_exact(&mut block[..length])
    };
    wait_until("both hosts accelerate the connection", MEETING, || {
        (0..1000).try_for_each(|_time| exchange(1))?;
        Ok(has_flow(near)? && has_flow(far)?)
    })?;
    // Sequence numbers that are 3 GiB ahead seem to be 1 GiB behind.
    (0..3 << 15).try_for_each(|_time| exchange(1 << 15))?;
    for site in [near, far] {
        wait_until("the idle flow is removed", 2 * MEETING, || Ok(!has_flow(site)?))?;
        let entry = site.host.sh("grep 'tcp .* dport=80 ' /proc/net/nf_conntrack")?;
        let timeout = entry.split_whitespace().nth(4).context("no timeout")?;
        ensure!(timeout.parse::<u32>()? > 300, "the entry ends soon: {entry}");
    }
    // With unread data, the end of a socket is a reset.
    server.write_all(&[0])?;
    client.peek(&mut [0])?;
    drop(client);
    server.set_read_timeout(Some(MEETING))?;
    let read = server.read(&mut [0]).map_err(|error| error.kind());
    ensure!(
        read == Err(ErrorKind::ConnectionReset),
        "the reset is lost: {read:?}"
    );
    Ok(())
}
