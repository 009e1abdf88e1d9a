//! The accelerator, judged by packets and by counters of the kernel: what it skips, and that nothing else changes.

mod capacity;
mod cards;
mod changes;
mod endings;
mod hashes;
mod ipsec;
mod lives;
mod load;
mod obstacles;
mod others;
mod outside;
mod pools;
pub(crate) mod share;
mod stage;
mod ways;
mod wire;

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use lab::judge::chatter::{Chatter, EchoServer, Protocol};
use lab::judge::path::carried;
use lab::judge::translated;
use lab::parallel::at_once;
use lab::requirement::Kernel;
use lab::site::Site;
use lab::topology::{Container, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING};

use self::stage::{Card, Flows, PORT, SERVICES, Stage};
use crate::scenario::{Scenario, Timed, is_guest};

pub(crate) const VERDICTS: Scenario = Scenario::new(
    "accelerator",
    "busy flows skip the tunnel and are counted; a rule, a policy and a Service's backend apply within 10 ms",
    verdicts,
)
.on(Kernel::Any)
.timed(Timed::Always);

pub(crate) const DIFFERENCES: Scenario = Scenario::new(
    "with-and-without-bpf",
    "Services, rules, policies, shaping, ECN, MTU, checksums, kill -9: the same with and without the accelerator",
    differences,
)
.on(Kernel::Any)
.timed(Timed::Always);

pub(crate) const CONNTRACK: Scenario = Scenario::new(
    "bpf-and-conntrack",
    "after gigabytes that conntrack has not seen, an idle connection keeps its entry, and its reset is valid",
    conntrack,
)
.on(Kernel::Any);

pub(crate) const LOAD: Scenario = Scenario::new(
    "bpf-under-load",
    "datagrams of all sizes keep their order, and streams their content, while all CPUs send",
    load::act,
)
.on(Kernel::Any);

pub(crate) const POOLS: Scenario = Scenario::new(
    "bpf-pools",
    "slow connections skip switch and tunnel, and first packets the tunnel, until a command or a rule ends them",
    pools::act,
)
.on(Kernel::Any)
.timed(Timed::InAll);

pub(crate) const CHANGES_OF_OTHERS: Scenario = Scenario::new(
    "bpf-changes-of-others",
    "rules, sets, routes, deleted entries and flows end leases within 10 ms, and within 250 ms if weaved is frozen",
    others::act,
)
.on(Kernel::Any)
.timed(Timed::InAll);

pub(crate) const OBSTACLES: Scenario = Scenario::new(
    "bpf-obstacles",
    "limits, quotas, queues, filters and tcx programs see each packet, whichever came first, and check names them",
    obstacles::act,
)
.on(Kernel::Any)
.timed(Timed::InAll);

pub(crate) const SHORT_LEASES: Scenario = Scenario::new(
    "bpf-short-leases",
    "with --accelerator-leases=short, counters see each packet of slow connections, and busy ones still gain",
    pools::short_leases,
)
.on(Kernel::Any);

pub(crate) const ENDINGS: Scenario = Scenario::new(
    "bpf-endings",
    "a lease ends with its connection; after a stop, or kill -9 and a start, idle ones have the long timeout",
    endings::act,
)
.on(Kernel::Any);

pub(crate) const LIVES: Scenario = Scenario::new(
    "bpf-lives",
    "connections with random lives and ends leave the same entries in conntrack with and without the accelerator",
    lives::act,
)
.on(Kernel::Any);

pub(crate) const CARDS: Scenario = Scenario::new(
    "bpf-on-cards",
    "a stop, a reset and a start after kill -9 leave a NIC as it was, and the queues of others stay",
    cards::act,
)
.on(Kernel::Any);

pub(crate) const OUTSIDE: Scenario = Scenario::new(
    "bpf-outside",
    "published ports, NodePorts and masquerading skip the host's filter only while that accepts them",
    outside::act,
)
.on(Kernel::Any)
.timed(Timed::InAll);

pub(crate) const HASHES: Scenario = Scenario::new(
    "bpf-hashes",
    "a flow of sendto has one outer source port on all ways, and keeps its order on a card with several queues",
    hashes::act,
)
.on(Kernel::Any);

pub(crate) const IPSEC: Scenario = Scenario::new(
    "bpf-and-ipsec",
    "traffic under an IPsec policy never goes straight to the card, and check gives the reason",
    ipsec::act,
)
.on(Kernel::Any)
.timed(Timed::InAll);

pub(crate) const CAPACITY: Scenario = Scenario::new(
    "bpf-capacity",
    "100,000 connections of 250 containers skip the switch, and more than the limit lose no packet",
    capacity::act,
)
.timed(Timed::Always);

pub(crate) const VIRTIO: Scenario = Scenario::new(
    "bpf-on-virtio",
    "on virtio-net, datagrams of all sizes keep their order, and all is the same with and without the accelerator",
    on_virtio,
)
.on(Kernel::Any);

type Step = (&'static str, fn(&Stage, &Flows) -> Result<()>);

const CHANGES_OF_VERDICTS: [Step; 4] = [
    ("reports", Stage::reports),
    ("deny rule", Stage::deny_rule),
    ("deny policy", Stage::deny_policy),
    ("other backend of a Service", Stage::other_backend),
];

const SLOW_STEPS: [Step; 6] = [
    ("changed header", Stage::changed_header),
    ("ECN", Stage::ecn),
    ("shaping", Stage::shaping),
    ("stranger", Stage::stranger),
    ("change of path", Stage::change_of_path),
    ("checksums", Stage::checksums_and_kill),
];

/// Fails with the errors of all these independent steps
fn all_hold(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let errors = results.into_iter().filter_map(Result::err);
    let errors: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

fn verdicts(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    stage.take(&CHANGES_OF_VERDICTS, &stage.flows()?)
}

fn differences(lab: &mut Lab) -> Result<()> {
    let stages = [Stage::create(lab, true)?, Stage::create(lab, false)?];
    let lone = Site::create(lab, "lone")?;
    let chatter = alone(&lone, &lab.container("local")?)?;
    wait_until("a host without peers has a flow", MEETING, || {
        Ok(lone.host.flows()?.iter().any(|flow| flow.connection.is_some()))
    })?;
    drop(chatter);
    let run = |stage: &Stage| {
        stage
            .run()
            .with_context(|| format!("accelerator on: {}", stage.is_on))
    };
    match is_guest() {
        true => stages.iter().try_for_each(run),
        false => at_once(&stages, run).map(drop),
    }
}

fn on_virtio(lab: &mut Lab) -> Result<()> {
    // A guest has the cards for one stage at a time.
    for is_on in [true, false] {
        *lab = Lab::new()?;
        let stage = Stage::with_card(lab, is_on, Card::Virtio)?;
        if is_on {
            load::bursts_keep_order(&stage)?;
        }
        stage.run().with_context(|| format!("accelerator on: {is_on}"))?;
    }
    Ok(())
}

/// Starts traffic between two containers of a host without peers, whose weaved has nothing else to do
fn alone(site: &Site, other: &Container) -> Result<(EchoServer, Chatter)> {
    site.host.launch(&Launch::plain())?;
    site.attach()?;
    site.host.attach(other, &["10.32.0.200/24"])?;
    let address = SocketAddr::from((site.address, PORT));
    let server = EchoServer::start(site.container.namespace(), address)?;
    Ok((server, Chatter::start(other.namespace(), Protocol::Udp, address)?))
}

impl Stage {
    fn run(&self) -> Result<()> {
        let flows = self.flows()?;
        self.take(&CHANGES_OF_VERDICTS, &flows)?;
        self.take(&SLOW_STEPS, &flows)?;
        self.sites[1].host.launch(&self.launch)?;
        self.smaller_mtu(&flows).context("smaller MTU")?;
        self.moved_mac(&flows).context("moved MAC")
    }

    fn take(&self, steps: &[Step], flows: &Flows) -> Result<()> {
        for (name, step) in steps {
            self.wait_usual(flows)
                .with_context(|| format!("before: {name}"))?;
            step(self, flows).context(*name)?;
            println!("{name}: ok");
        }
        Ok(())
    }

    fn reports(&self, flows: &Flows) -> Result<()> {
        let [near, far, _] = &self.sites;
        let host = &near.host;
        wait_until("the dump has each flow, if any", MEETING, || {
            let dump = host.ctl(&["flows", "dump"])?;
            let is_right = |client: &Chatter| dump.contains(&format!("({}->", client.local)) == self.is_on;
            Ok(flows.clients.iter().all(is_right))
        })?;
        let top = host.ctl(&["top", "--count=1", "--interval=1"])?;
        let has_pairs = self.is_on || lab::backend::is_openvswitch();
        ensure!(top.contains("pair") == has_pairs, "{top}");
        let liberal = host.sh("cat /proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal")?;
        ensure!(liberal.trim() == "0", "a setting of the host has changed");

        // The container talks to nobody else, so its counters enclose those of the neighbor.
        let of_container = || carried(near.container.namespace(), Container::INTERFACE, "packets");
        let least = of_container()?;
        wait_until("the traffic of the neighbor has all packets", MEETING, || {
            let connections = host.connections()?;
            let counts = connections
                .iter()
                .map(|it| it.traffic.sent_packets + it.traffic.received_packets);
            let counted: u64 = counts.sum();
            let most = of_container()?;
            ensure!(
                counted <= most + most / 20,
                "{} has {counted} of {most} packets",
                far.host
            );
            Ok(counted >= least)
        })
        .map(drop)
    }
}

fn conntrack(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let [near, far, _] = &stage.sites;
    let (mut client, mut server) = translated::connect(
        near.container.namespace(),
        &format!("{}:{}", SERVICES[0], translated::PORT),
        far.container.namespace(),
    )?;
    let local = client.local_addr()?;
    let has_flow = |site: &Site| has_flow_from(site, local);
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
        let entry = site.host.sh("conntrack -L -p tcp --dport 80")?;
        let timeout = entry.split_whitespace().nth(2).context("no timeout")?;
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

fn has_flow_from(site: &Site, source: SocketAddr) -> Result<bool> {
    let flows = site.host.flows()?;
    let mut connections = flows.iter().filter_map(|flow| flow.connection);
    Ok(connections.any(|connection| connection.source == source))
}
