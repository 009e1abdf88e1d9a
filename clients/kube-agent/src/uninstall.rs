//! The removal of the network from a node. The pod becomes ready when nothing is left.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::cluster::{CONDITION, patch_condition};
use crate::{Agent, local, supervisor};

pub(crate) async fn run(agent: &Agent, api: kube::Client) -> Result<()> {
    let mut signals = service::Signals::new()?;
    tokio::select! {
        ended = remove(agent, &api) => ended,
        () = signals.wait_for_end(|| {}) => Ok(()),
    }
}

/// Removes everything, and keeps the older pod from starting weaved again until a newer one comes
async fn remove(agent: &Agent, api: &kube::Client) -> Result<()> {
    let turn = supervisor::take_turn(agent).await?;
    local::cni(&["uninstall"]).await?;
    let status = supervisor::weaved(agent).arg("--reset").status().await;
    let status = status.context("cannot start weaved")?;
    ensure!(
        status.success(),
        "weaved --reset has ended with {status}; its lines above have the cause"
    );
    patch_condition(
        api,
        &agent.settings.node,
        json!({"type": CONDITION, "$patch": "delete"}),
    )
    .await?;
    log::info!("the network is removed from this node");
    let _starting = agent.readiness.send_replace(Ok(()));
    turn.wanted().await?;
    drop(turn);
    std::future::pending().await
}
