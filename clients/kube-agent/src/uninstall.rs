//! The removal of the network from a node. The pod becomes ready when nothing is left.

use anyhow::Result;

use crate::cluster::conditions;
use crate::{Agent, cni_files, host, record, state, supervisor};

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
    cni_files::uninstall(agent).await?;
    supervisor::reset(agent).await?;
    state::remove_own_files(&agent.settings.state_dir)?;
    host::clean_up()?;
    conditions::remove_all(api, &agent.settings.node).await?;
    record::delete(api).await;
    log::info!("the network is removed from this node");
    let _starting = agent.readiness.send_replace(Ok(()));
    turn.wanted().await?;
    drop(turn);
    std::future::pending().await
}
