//! The process of weaved.
//!
//! ```text
//!  admission ──► turn ──► weaved runs ──┬─ it ends, or its settings are outdated ─► it starts again
//!                                       ├─ a newer pod asks ─► lent, until that pod fails
//!                                       └─ it does worse than the older pod's ─► given back, until that pod ends
//! ```

use std::convert::Infallible;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ipnetwork::IpNetwork;
use model::PeerName;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use service::handover::Offer;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, sleep_until};

use crate::admission::{self, Admission};
use crate::notices::Reason;
use crate::plan::Plan;
use crate::settings::{EXPOSE_IP, INIT, IPV6_PREFIX, NETWORK, RANGE};
use crate::state::{self, Mark};
use crate::turn::Turn;
use crate::{Agent, host};

/// A weaved that fails sooner ends the container, so that Kubernetes shows it; a later failure costs only a start
const STABLE: Duration = Duration::from_secs(10);

/// Interval of the comparisons of weaved's settings with the cluster
const LOOK: Duration = Duration::from_secs(1);

/// The weaved of this pod
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    Starting,
    Running {
        pid: u32,
    },
    /// A newer pod runs it
    Lent,
    /// An older pod runs it, because this one has failed
    GivenBack,
}

/// The settings of one weaved that follow the cluster
#[derive(Debug)]
struct Followed {
    /// Peers of other Nodes, whose allocation a new node joins
    predecessors: Vec<PeerName>,
    /// Number of hosts that the first allocation expects
    hosts: Option<usize>,
    address: Option<IpAddr>,
    /// Other Nodes reach this one at another address than its InternalIP, so weaved listens on all
    is_external: bool,
}

/// The end of one run of weaved
enum End {
    Exited(ExitStatus),
    Wanted,
    /// The handover has taken too long
    Late,
    Outdated(&'static str),
    /// The cluster has other settings than this node has assumed
    Corrected(Plan),
}

/// Runs weaved until a signal ends the pod
pub(crate) async fn run(agent: &Agent, api: kube::Client) -> Result<()> {
    let mut signals = service::Signals::new()?;
    let mut child = None;
    let ended = tokio::select! {
        failed = supervise(agent, &api, &mut child) => failed,
        () = signals.wait_for_end(|| {}) => Ok(()),
    };
    if let Some(child) = &mut child {
        let nodes = agent.nodes.borrow().clone();
        let own = nodes.as_ref().and_then(|nodes| nodes.0.get(&agent.settings.node));
        // After a signal, a router would stay active for the next pod. None follows on a node that shuts down.
        if own.is_some_and(|own| own.is_unready) {
            let _has_ended = agent.weaved.call(&api::routes::STOP).await;
        }
        stop(child).await;
    }
    ended
}

/// Takes the turn of this node
pub(crate) async fn take_turn(agent: &Agent) -> Result<Turn> {
    Turn::take(agent.settings.socket.parent().unwrap_or_else(|| Path::new("/"))).await
}

/// Removes weaved's devices, rules and state
pub(crate) async fn reset(agent: &Agent) -> Result<()> {
    let status = weaved(agent).arg("--reset").status().await;
    let status = status.context("cannot start weaved")?;
    ensure!(status.success(), "weaved --reset {}", describe(status));
    Ok(())
}

async fn supervise(agent: &Agent, api: &kube::Client, slot: &mut Option<Child>) -> Result<()> {
    let mut admission = admission::wait(agent, api).await;
    host::prepare();
    prepare_start(agent, &admission).await;
    // This is the TAP of the older pod, if there is one.
    let mut held_tap = Offer::hold(&agent.settings.socket).ok();
    let turn = take_turn(agent).await?;
    agent.predecessor.send_replace(admission.predecessor.take());
    let deadline = Instant::now() + agent.settings.handover_timeout;
    loop {
        prepare_state(agent, &mut admission).await?;
        let followed = Followed::now(agent);
        let child = slot.insert(start(agent, &admission, &followed)?);
        let started = Instant::now();
        let end = tokio::select! {
            status = child.wait() => End::Exited(status.context("cannot wait for weaved")?),
            never = hold_tap(agent, &mut held_tap) => match never {},
            wanted = turn.wanted() => wanted.map(|()| End::Wanted)?,
            () = handover_is_late(agent, deadline) => End::Late,
            change = followed.outdated(agent) => End::Outdated(change),
            plan = correction(agent, api, &mut admission) => End::Corrected(plan),
        };
        let is_on_trial = agent.predecessor.borrow().is_some();
        if is_on_trial || matches!(end, End::Wanted | End::Late) {
            // The weaved of the other pod may be too old to collect the TAP, and could then not open it.
            held_tap = None;
        }
        match end {
            End::Exited(status) if is_on_trial && !status.success() => {
                give_back(agent, &turn, child, format!("weaved {}", describe(status))).await?;
            }
            End::Exited(status) => {
                ensure!(
                    status.success() || started.elapsed() > STABLE,
                    "weaved {}",
                    describe(status)
                );
                log::warn!("weaved has ended with {status}; starting it again");
            }
            End::Wanted => {
                log::info!("a newer pod takes over");
                agent.run.send_replace(Run::Lent);
                agent.predecessor.send_replace(None);
                stop(child).await;
                turn.lend().await?;
                log::warn!("the newer pod has ended or failed; running weaved again");
            }
            End::Late => {
                let seconds = agent.settings.handover_timeout.as_secs();
                let reason = agent.readiness.borrow().clone().err().unwrap_or_default();
                give_back(agent, &turn, child, format!("after {seconds} s, {reason}")).await?;
            }
            End::Outdated(change) => {
                log::info!("{change}; starting weaved again");
                stop(child).await;
            }
            End::Corrected(plan) => {
                log::warn!(
                    "the cluster has another network than this node has assumed; starting weaved again"
                );
                stop(child).await;
                admission.plan = plan;
                admission.is_provisional = false;
            }
        }
    }
}

/// Derives the key of the password while the weaved of an older pod still forwards
async fn prepare_start(agent: &Agent, admission: &Admission) {
    let _start_reports_faults = admitted_weaved(agent, admission).arg("--prepare").output().await;
}

/// Keeps the TAP open, so that frames of pods wait in it whenever weaved restarts
async fn hold_tap(agent: &Agent, held: &mut Option<Offer>) -> Infallible {
    loop {
        sleep(LOOK).await;
        if !held.as_ref().is_some_and(Offer::is_open) {
            *held = None;
            *held = tokio::task::block_in_place(|| Offer::hold(&agent.settings.socket).ok());
        }
    }
}

async fn handover_is_late(agent: &Agent, deadline: Instant) {
    sleep_until(deadline).await;
    if agent.predecessor.borrow().is_none() {
        std::future::pending::<()>().await;
    }
}

/// Checks a start that was provisional, or has led to no allocation yet; returns only if weaved needs another one
async fn correction(agent: &Agent, api: &kube::Client, admission: &mut Admission) -> Plan {
    loop {
        sleep(LOOK).await;
        if !admission.is_provisional && !agent.awaits_allocation.load(Ordering::Relaxed) {
            agent.notices.set(Reason::NotStarted, None);
            continue;
        }
        let reviewed = admission::review(agent, api, &admission.plan).await;
        let refusal = reviewed.as_ref().err().map(|error| format!("{error:#}"));
        agent.notices.set(Reason::NotStarted, refusal);
        let Ok(Some(plan)) = reviewed else { continue };
        if plan.needs_restart_of(&admission.plan) {
            return plan;
        }
        if std::mem::take(&mut admission.is_provisional)
            && let Err(error) = prepare_state(agent, admission).await
        {
            log::warn!("{error:#}");
        }
    }
}

/// Lets the older pod go on, and waits until that has ended; this pod is not ready meanwhile, so the update stops
async fn give_back(agent: &Agent, turn: &Turn, child: &mut Child, reason: String) -> Result<()> {
    let text = format!(
        "the older pod of this node goes on, because this one has failed: {reason}; correct or undo the update, or \
         delete this pod to try again"
    );
    agent.notices.set(Reason::UpdateStopped, Some(text));
    agent.run.send_replace(Run::GivenBack);
    agent.predecessor.send_replace(None);
    stop(child).await;
    turn.give_back().await?;
    agent.notices.set(Reason::UpdateStopped, None);
    Ok(())
}

/// Sets the state of another cluster aside, and marks the state with this one
async fn prepare_state(agent: &Agent, admission: &mut Admission) -> Result<()> {
    let directory = &agent.settings.state_dir;
    let mut gateway = Mark::read(directory)
        .and_then(|mark| mark.gateway)
        .filter(|_gateway| state::exists(directory));
    if std::mem::take(&mut admission.plan.sets_state_aside) {
        let aside = directory.join(state::ASIDE);
        log::warn!(
            "the state of this node is that of another cluster or Node; moving it to {}",
            aside.display()
        );
        state::copy_aside(directory)?;
        reset(agent).await?;
        gateway = None;
    }
    if admission.is_provisional {
        return Ok(());
    }
    let nodes = agent.nodes.borrow().clone().unwrap_or_default();
    let mark = Mark {
        cluster: agent
            .survey
            .borrow()
            .as_ref()
            .and_then(|survey| survey.cluster.clone()),
        node: nodes.0.get(&agent.settings.node).map(|own| own.uid.clone()),
        shared: admission.plan.shared,
        gateway,
    };
    mark.write(directory)
}

impl Followed {
    fn now(agent: &Agent) -> Self {
        let nodes = agent.nodes.borrow().clone();
        let scheduled = agent.survey.borrow().as_ref().and_then(|survey| survey.scheduled);
        let of_cluster = nodes
            .as_ref()
            .map(|nodes| nodes.0.len().min(scheduled.unwrap_or(usize::MAX)));
        let hosts = agent.settings.peers.as_ref().map(Vec::len).or(of_cluster);
        // Tunnels start at the address by which the cluster knows the node, unless a NAT in front of it has that.
        let own = nodes.as_ref().and_then(|nodes| nodes.0.get(&agent.settings.node));
        let is_usable = |address: &IpAddr| !agent.settings.has_host && UdpSocket::bind((*address, 0)).is_ok();
        let has_external = own.and_then(|own| own.external).as_ref().is_some_and(is_usable);
        // The operator's peers cannot be at an address that several Nodes have.
        let is_shared = nodes
            .as_ref()
            .is_some_and(|nodes| nodes.shares_address(&agent.settings.node));
        let is_external = has_external && !agent.external_nodes.borrow().is_empty()
            || is_shared && agent.settings.peers.is_some();
        let address = own.and_then(|own| own.address).filter(|_address| !is_external);
        Self {
            predecessors: predecessors(agent),
            hosts: hosts
                .filter(|_hosts| agent.settings.counts_nodes)
                .map(|hosts| hosts.max(1)),
            address: address.filter(is_usable),
            is_external,
        }
    }

    /// Waits for a change that needs a new start, and describes it
    async fn outdated(&self, agent: &Agent) -> &'static str {
        loop {
            sleep(LOOK).await;
            let now = Self::now(agent);
            if now.address.is_some() && now.address != self.address {
                return "the address of this Node has changed";
            }
            if now.is_external && self.address.is_some() {
                return "other Nodes do not reach the InternalIP of this one";
            }
            if now.hosts != self.hosts && agent.awaits_allocation.load(Ordering::Relaxed) {
                return "the number of Nodes has changed before the first allocation";
            }
            let has_lost_one = self
                .predecessors
                .iter()
                .any(|peer| !now.predecessors.contains(peer));
            if has_lost_one && agent.awaits_allocation.load(Ordering::Relaxed) && !changes_range(agent) {
                return "a Node whose allocation this one waits for is gone";
            }
        }
    }
}

fn predecessors(agent: &Agent) -> Vec<PeerName> {
    let known = agent.known_cluster().filter(|_known| agent.settings.counts_nodes);
    known
        .map(|(survey, nodes)| survey.stored.registry.oldest_peers(&agent.settings.node, &nodes))
        .unwrap_or_default()
}

/// Returns true if this node has had an address of another range; only then does it found without the other Nodes
///
/// An address of the same range proves nothing, because the state may be a copy, whose allocation weaved drops.
fn changes_range(agent: &Agent) -> bool {
    let mark = Mark::read(&agent.settings.state_dir);
    match mark.and_then(|mark| mark.shared.range.zip(mark.gateway)) {
        Some((range, IpNetwork::V4(gateway))) => {
            !range.contains(gateway.ip()) || range.prefix() > gateway.prefix()
        }
        Some((_, IpNetwork::V6(_))) | None => false,
    }
}

/// Returns the command of weaved with the settings of the pod
fn weaved(agent: &Agent) -> Command {
    let mut command = Command::new("weaved");
    command
        .envs(agent.settings.variables.clone())
        .env_remove(EXPOSE_IP);
    command.args(&agent.settings.arguments);
    command
}

/// Returns that command with the network and its password
fn admitted_weaved(agent: &Agent, admission: &Admission) -> Command {
    let mut command = weaved(agent);
    command.env(NETWORK, admission.plan.shared.network.as_str());
    command.envs(
        admission
            .password
            .as_ref()
            .map(|password| (options::PASSWORD, password.as_str())),
    );
    command
}

fn start(agent: &Agent, admission: &Admission, followed: &Followed) -> Result<Child> {
    agent.planned.send_replace(admission.plan.shared);
    agent.joined.send_replace(None);
    let mut command = admitted_weaved(agent, admission);
    if let Some(former) = agent.moves_from_ipv6() {
        command.env("WEAVE_MASQUERADE_FROM_IPV6", former.to_string());
        // After a boot, weaved may be the first to turn forwarding on, and would drop the other network's packets.
        command.env("WEAVE_IPV6_FORWARD_ALL", "1");
    }
    command.envs(
        admission
            .plan
            .shared
            .range
            .map(|range| (RANGE, range.to_string())),
    );
    if let Some(prefix) = admission.plan.shared.ipv6_prefix {
        command.env(IPV6_PREFIX, prefix.to_string());
        // The default addresses for metrics then serve both versions.
        for (name, value) in &agent.settings.variables {
            command.envs(
                value
                    .strip_prefix("0.0.0.0:")
                    .map(|port| (name, format!("[::]:{port}"))),
            );
        }
    }

    command.envs(followed.hosts.map(|count| (INIT, format!("consensus={count}"))));
    command.envs(
        followed
            .address
            .map(|address| ("WEAVE_HOST", address.to_string())),
    );
    if !followed.predecessors.is_empty() && !changes_range(agent) {
        let names = Vec::from_iter(followed.predecessors.iter().map(ToString::to_string));
        command.env("WEAVE_IPALLOC_JOIN", names.join(","));
    }
    if state::exists(&agent.settings.state_dir) {
        command.env("WEAVE_RESUME", "1");
    }
    let child = command.spawn().context("cannot start weaved")?;
    let pid = child.id().unwrap_or_default();
    agent.awaits_allocation.store(false, Ordering::Relaxed);
    agent.run.send_replace(Run::Running { pid });
    Ok(child)
}

/// Stops weaved, which limits the time for that by itself; the kernel keeps forwarding
async fn stop(child: &mut Child) {
    if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
        let _ended_already = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
    let _ended_already = child.wait().await;
}

/// Describes a failure of weaved, as the rest of a sentence
fn describe(status: ExitStatus) -> String {
    match status.signal() == Some(Signal::SIGKILL as i32) {
        true => "was killed; if it has reached the pod's limit of memory, raise that".to_owned(),
        false => format!("has ended with {status}; the log of this pod has the cause"),
    }
}
