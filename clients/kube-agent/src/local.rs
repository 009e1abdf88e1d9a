//! Peers, a gateway, and the files for the runtime, for the pods of this node. Nothing here waits for the API server.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use api::{ConnectRequest, ExposeRequest, IpamStatus, routes};
use model::Target;
use tokio::process::Command;

use crate::Agent;
use crate::supervisor::{Run, expected_hosts};

/// Directories of the node's CNI plugins and configurations, as the pod has them
const CNI_DIRECTORIES: [&str; 2] = ["/host/opt/cni/bin", "/host/etc/cni/net.d"];

/// Intervals of the checks, before and after the node is ready
const SOON: Duration = Duration::from_millis(500);
const LATER: Duration = Duration::from_secs(3);

/// Settings that one run of weaved has got
#[derive(Debug, Default)]
struct Done {
    pid: u32,
    targets: Option<Vec<Target>>,
    is_exposed: bool,
    /// Times of the last changes of the CNI directories, after the installation
    installed: Option<[Option<SystemTime>; 2]>,
}

/// Keeps the node set up, and its readiness current
pub(crate) async fn run(agent: &Agent) -> Infallible {
    let mut done = Done::default();
    loop {
        let run = *agent.run.borrow();
        let verdict = match run {
            Run::Starting => {
                Err("waiting for the API server's list of Nodes, or for an older pod".to_owned())
            }
            // The update would otherwise go on to other nodes before the new pod has proved itself.
            Run::Lent => Ok(()),
            Run::Running { pid, nodes } => {
                if done.pid != pid {
                    done = Done {
                        pid,
                        ..Done::default()
                    };
                }
                set_up(agent, nodes, &mut done)
                    .await
                    .map_err(|error| format!("{error:#}"))
            }
        };
        let interval = if verdict.is_ok() { LATER } else { SOON };
        match (&verdict, agent.readiness.send_replace(verdict.clone())) {
            (Ok(()), Err(_reason)) => log::info!("the node is ready for pods"),
            (Err(reason), before) if before != verdict => log::info!("not ready: {reason}"),
            (Ok(()) | Err(_), _) => {}
        }
        tokio::time::sleep(interval).await;
    }
}

async fn set_up(agent: &Agent, expected: Option<usize>, done: &mut Done) -> Result<()> {
    let weaved = &agent.weaved;
    let health = match weaved.call(&routes::HEALTH).await {
        Err(error) if error.is_not_running() => bail!("weaved starts"),
        health => health?,
    };
    if let Some(peers) = targets(agent).filter(|peers| Some(peers) != done.targets.as_ref()) {
        let request = ConnectRequest { peers, replace: true };
        weaved
            .call_with(&routes::CONNECT, &request)
            .await
            .context("cannot set the peers")?;
        done.targets = Some(request.peers);
    }
    ensure!(health.ready, "weaved is {}", health.why.unwrap_or_default());
    let ipam = weaved.call(&routes::IPAM).await?;
    if ipam.consensus.is_some() && expected_hosts(agent).is_some_and(|now| Some(now) != expected) {
        weaved.call(&routes::STOP).await?;
        bail!("the number of Nodes has changed before the first allocation");
    }
    allocates(&ipam)?;
    if !done.is_exposed {
        // A node that has addresses in use was registered by an earlier run, and needs no API server.
        let may_allocate = ipam.active > 0 || agent.has_tried_to_register.load(Ordering::Relaxed);
        ensure!(may_allocate, "waiting for the API server to register this node");
        expose(agent)
            .await
            .context("the node has no address on the network")?;
        done.is_exposed = true;
    }
    if !agent.has_sent_policies.load(Ordering::Relaxed) {
        // An earlier run has stored the policies, or else the first pods would be open.
        let status = weaved.call(&routes::STATUS).await?.policy;
        let has_stored = status.is_some_and(|status| status.current_unix_ms.is_some());
        ensure!(has_stored, "waiting for the API server's list of NetworkPolicies");
    }
    // Another program may add the plugin portmap later, or remove our files.
    let changes = || CNI_DIRECTORIES.map(|path| std::fs::metadata(path).and_then(|it| it.modified()).ok());
    if done.installed != Some(changes()) {
        cni(&["install", "--copy"]).await?;
        done.installed = Some(changes());
    }
    Ok(())
}

fn targets(agent: &Agent) -> Option<Vec<Target>> {
    agent.settings.peers.clone().or_else(|| {
        let addresses = agent.nodes.borrow().as_ref()?.targets(&agent.settings.node);
        let target = |address: std::net::IpAddr| Target {
            host: address.to_string(),
            port: None,
        };
        Some(addresses.into_iter().map(target).collect())
    })
}

fn allocates(ipam: &IpamStatus) -> Result<()> {
    ipam.refusal().map_or(Ok(()), |refusal| bail!(refusal))
}

async fn expose(agent: &Agent) -> Result<()> {
    let request = ExposeRequest {
        addresses: vec![agent.settings.gateway].try_into()?,
        name: None,
        masquerade: true,
        to: Some(agent.settings.exposed_to.iter().copied().collect()),
        force: false,
    };
    agent.weaved.call_with(&routes::EXPOSE, &request).await?;
    Ok(())
}

/// Runs `weavectl cni …` for the directories of the node
pub(crate) async fn cni(command: &[&str]) -> Result<()> {
    let [plugins, configurations] = CNI_DIRECTORIES;
    let mut weavectl = Command::new("weavectl");
    weavectl
        .arg("cni")
        .args(command)
        .args(["--bin-dir", plugins, "--conf-dir", configurations]);
    let output = weavectl.output().await.context("cannot run weavectl")?;
    let complaints = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", complaints.trim());
    complaints.lines().for_each(|line| log::warn!("{line}"));
    Ok(())
}
