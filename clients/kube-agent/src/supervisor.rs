//! The process of weaved.

use std::net::UdpSocket;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};

use crate::Agent;
use crate::settings::{EXPOSE_IP, INIT};
use crate::turn::Turn;

/// Time for which a node that has run before waits for the list of Nodes
const LIST_TIMEOUT: Duration = Duration::from_secs(3);

/// A weaved that fails sooner ends the container, so that Kubernetes shows it; a later failure costs only a start
const STABLE: Duration = Duration::from_secs(10);

/// The weaved of this pod
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    Starting,
    Running {
        pid: u32,
        /// Number of Nodes for its first allocation
        nodes: Option<usize>,
    },
    /// A newer pod runs it
    Lent,
}

/// Runs weaved until a signal ends the pod
pub(crate) async fn run(agent: &Agent) -> Result<()> {
    let mut signals = service::Signals::new()?;
    let mut child = None;
    let ended = tokio::select! {
        failed = supervise(agent, &mut child) => failed,
        () = signals.wait_for_end(|| {}) => Ok(()),
    };
    if let Some(child) = &mut child {
        stop(child).await;
    }
    ended
}

/// Takes the turn of this node
pub(crate) async fn take_turn(agent: &Agent) -> Result<Turn> {
    Turn::take(agent.settings.socket.parent().unwrap_or_else(|| Path::new("/"))).await
}

/// Returns the command of weaved with the settings of the pod
pub(crate) fn weaved(agent: &Agent) -> Command {
    let mut command = Command::new("weaved");
    command
        .envs(agent.settings.variables.clone())
        .env_remove(EXPOSE_IP);
    command.args(&agent.settings.arguments);
    command
}

async fn supervise(agent: &Agent, slot: &mut Option<Child>) -> Result<()> {
    wait_for_nodes(agent).await;
    let turn = take_turn(agent).await?;
    loop {
        let (child, started) = (slot.insert(start(agent)?), Instant::now());
        tokio::select! {
            status = child.wait() => {
                let status = status.context("cannot wait for weaved")?;
                ensure!(status.success() || started.elapsed() > STABLE, "weaved has ended with {status}; its lines above have the cause");
                log::warn!("weaved has ended with {status}; starting it again");
            }
            wanted = turn.wanted() => {
                wanted?;
                log::info!("a newer pod takes over");
                agent.run.send_replace(Run::Lent);
                stop(child).await;
                turn.lend().await?;
                log::warn!("the newer pod has ended; running weaved again");
            }
        }
    }
}

/// Waits for the Nodes; without them, a new node would take the whole range for itself
async fn wait_for_nodes(agent: &Agent) {
    let mut nodes = agent.nodes.subscribe();
    let listed = nodes.wait_for(Option::is_some);
    if has_state(agent) {
        let _api_server_is_away = tokio::time::timeout(LIST_TIMEOUT, listed).await;
    } else {
        let _never_closed = listed.await;
    }
}

fn has_state(agent: &Agent) -> bool {
    agent.settings.state_dir.join("weaved.redb").exists()
}

/// Returns the number of hosts that the first allocation expects, unless the operator has chosen a method
pub(crate) fn expected_hosts(agent: &Agent) -> Option<usize> {
    let nodes = agent.nodes.borrow().as_ref().map(|nodes| nodes.0.len());
    let hosts = agent.settings.peers.as_ref().map(Vec::len).or(nodes);
    hosts
        .filter(|_hosts| agent.settings.counts_nodes)
        .map(|hosts| hosts.max(1))
}

fn start(agent: &Agent) -> Result<Child> {
    let mut command = weaved(agent);
    let nodes = expected_hosts(agent);
    command.envs(nodes.map(|count| (INIT, format!("consensus={count}"))));
    if has_state(agent) {
        command.env("WEAVE_RESUME", "1");
    }
    // Tunnels start at the address by which the cluster knows the node, unless a NAT in front of it has that address.
    let own = agent
        .nodes
        .borrow()
        .as_ref()
        .and_then(|nodes| nodes.0.get(&agent.settings.node)?.address);
    let own = own.filter(|address| UdpSocket::bind((*address, 0)).is_ok());
    if std::env::var_os("WEAVE_HOST").is_none() {
        command.envs(own.map(|address| ("WEAVE_HOST", address.to_string())));
    }
    let child = command.spawn().context("cannot start weaved")?;
    let pid = child.id().unwrap_or_default();
    agent.run.send_replace(Run::Running { pid, nodes });
    Ok(child)
}

/// Stops weaved, which limits the time for that by itself; the kernel keeps forwarding
async fn stop(child: &mut Child) {
    if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
        let _ended_already = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
    let _ended_already = child.wait().await;
}
