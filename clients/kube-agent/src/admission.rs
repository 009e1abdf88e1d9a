//! The checks before weaved starts. They leave the weaved of an older pod alone, so a wrong update costs no packet.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use zeroize::Zeroizing;

use crate::handover::Predecessor;
use crate::nodes::Nodes;
use crate::notices::Reason;
use crate::plan::{Plan, fixed};
use crate::ranges::Surroundings;
use crate::record::Record;
use crate::settings::Password;
use crate::state::State;
use crate::survey::Survey;
use crate::{Agent, agreement, secret};

/// Time for which a node that has run before waits for the API server
const API_TIMEOUT: Duration = Duration::from_secs(3);

/// That time while an older pod serves the node. A weaved that starts without the address of its Node has to start
/// again, which would double the pause of an update
const API_TIMEOUT_IN_UPDATE: Duration = Duration::from_secs(60);

/// Intervals of the attempts while the API server has not answered, and after a refusal
const SOON: Duration = Duration::from_millis(50);
const LATER: Duration = Duration::from_secs(2);

/// Memory for both programs and the 64 MiB with which weaved derives the key of a password, in MiB
const MEMORY_FOR_PASSWORD: u64 = 96;

/// A start that has passed
pub(crate) struct Admission {
    pub(crate) plan: Plan,
    /// The API server has not answered, so the state may be that of another cluster
    pub(crate) is_provisional: bool,
    /// From the Secret, if the variables have none
    pub(crate) password: Option<Zeroizing<String>>,
    pub(crate) predecessor: Option<Predecessor>,
}

/// Waits until weaved may start, and reports what prevents that
pub(crate) async fn wait(agent: &Agent, api: &kube::Client) -> Admission {
    let begun = Instant::now();
    loop {
        let pause = match attempt(agent, api, begun.elapsed()).await {
            Ok(Some(admission)) => {
                agent.notices.set(Reason::NotStarted, None);
                return admission;
            }
            Ok(None) => SOON,
            Err(error) => {
                agent.notices.set(Reason::NotStarted, Some(format!("{error:#}")));
                LATER
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Returns none while the API server has to answer
async fn attempt(agent: &Agent, api: &kube::Client, waited: Duration) -> Result<Option<Admission>> {
    let settings = &agent.settings;
    let password = match settings.password {
        Password::Unknown => secret::password(Path::new(secret::DIRECTORY))?,
        Password::Given | Password::Declined => None,
    };
    let has_password = password.is_some() || settings.password == Password::Given;
    if let Some(limit) = settings.memory_limit_mib.filter(|_limit| has_password) {
        ensure!(
            limit >= MEMORY_FOR_PASSWORD,
            "the pod may use {limit}Mi of memory, and needs {MEMORY_FOR_PASSWORD}Mi for a password; raise its limit"
        );
    }
    let state = State::read(&settings.state_dir);
    let known = agent.known_cluster();
    let plan = match &known {
        Some((survey, nodes)) => Some(decide(agent, &state, survey, nodes).await?),
        // A new node would take the whole range for itself.
        None => Plan::resume(settings, &state).filter(|_plan| waited > API_TIMEOUT),
    };
    let Some(mut plan) = plan else {
        return Ok(None);
    };
    let predecessor = Predecessor::find(&agent.weaved)
        .await
        .filter(|_older| !plan.sets_state_aside);
    if let Some(predecessor) = &predecessor {
        if known.is_none() && waited < API_TIMEOUT_IN_UPDATE {
            return Ok(None);
        }
        predecessor.pass_prefix_on(&mut plan.shared, settings.ipv6);
        predecessor.admits(&plan.shared, has_password)?;
    }
    if let Some((survey, nodes)) = &known
        && !propose(api, &plan, survey, nodes).await?
    {
        let _never_closed = agent.survey.subscribe().changed().await;
        return Ok(None);
    }
    Ok(Some(Admission {
        plan,
        is_provisional: known.is_none(),
        password,
        predecessor,
    }))
}

/// Decides again for a weaved that runs with this plan; returns none while the API server has to answer
pub(crate) async fn review(agent: &Agent, api: &kube::Client, running: &Plan) -> Result<Option<Plan>> {
    let Some((survey, nodes)) = agent.known_cluster() else {
        return Ok(None);
    };
    let plan = decide(agent, &State::read(&agent.settings.state_dir), &survey, &nodes).await?;
    let is_agreed = !plan.needs_restart_of(running) || propose(api, &plan, &survey, &nodes).await?;
    Ok(is_agreed.then_some(plan))
}

async fn decide(agent: &Agent, state: &State, survey: &Survey, nodes: &Nodes) -> Result<Plan> {
    let settings = &agent.settings;
    let agreed = agreement::agreed(survey, nodes).and_then(|agreed| agreed.shared.range);
    let surroundings =
        Surroundings::find(settings, survey, nodes, settings.range.map_or(agreed, fixed)).await?;
    Plan::decide(settings, state, (survey, nodes), &surroundings)
}

/// Tells the other nodes the settings of a new network; returns false if one of them may have been first
async fn propose(api: &kube::Client, plan: &Plan, survey: &Survey, nodes: &Nodes) -> Result<bool> {
    if !plan.is_proposal {
        return Ok(true);
    }
    let proposal = Record {
        cluster: survey.cluster.clone(),
        shared: plan.shared,
        is_founded: false,
    };
    survey
        .stored
        .write(api, &proposal, nodes)
        .await
        .context("cannot record the network")
}
