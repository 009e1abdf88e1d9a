//! Compares a running network with its cluster. It keeps its settings, and the operator is told.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use api::routes;
use ipnetwork::Ipv4Network;

use crate::handover::ALL_AT_ONCE;
use crate::nodes::Nodes;
use crate::notices::Reason;
use crate::ranges::Surroundings;
use crate::settings::Password;
use crate::supervisor::Run;
use crate::survey::Survey;
use crate::{Agent, secret};

/// Interval of the comparisons, and the shorter one until the first has succeeded
const INTERVAL: Duration = Duration::from_secs(30);
const SOON: Duration = Duration::from_secs(1);

const CHANGE_RANGE: &str = "change the range (docs/kubernetes-changes.md)";

pub(crate) async fn run(agent: &Agent) -> Infallible {
    loop {
        let pause = match compare(agent).await {
            Ok(true) => INTERVAL,
            Ok(false) => SOON,
            Err(error) => {
                log::warn!("cannot compare the network with the cluster: {error:#}");
                INTERVAL
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Returns false if weaved or the API server has not answered
async fn compare(agent: &Agent) -> Result<bool> {
    let known = agent.known_cluster();
    let is_running = matches!(*agent.run.borrow(), Run::Running { .. });
    let Some((survey, nodes)) = known.filter(|_known| is_running) else {
        return Ok(false);
    };
    let Ok(status) = agent.weaved.call(&routes::STATUS).await else {
        return Ok(false);
    };
    let has_secret = !matches!(secret::password(Path::new(secret::DIRECTORY)), Ok(None));
    let is_unused = has_secret && !status.router.encryption && agent.settings.password != Password::Declined;
    let unused =
        format!("the Secret of the password came after this pod, so the network is open; {ALL_AT_ONCE}");
    agent
        .notices
        .set(Reason::PasswordUnused, is_unused.then_some(unused));

    let has_ipv6 = nodes
        .0
        .get(&agent.settings.node)
        .is_some_and(|own| own.has_ipv6_part);
    let only_ipv4 = "this Node has an IPv6 range for pods, but they get only IPv4 addresses, so Services have no IPv6 \
                     endpoints; give each Service the family IPv4";
    agent
        .notices
        .set(Reason::OnlyIpv4, has_ipv6.then(|| only_ipv4.to_owned()));
    if let Some(ipam) = status.ipam {
        compare_range(agent, ipam.range, &survey, &nodes).await?;
    }
    Ok(true)
}

async fn compare_range(agent: &Agent, range: Ipv4Network, survey: &Survey, nodes: &Nodes) -> Result<()> {
    let surroundings = Surroundings::find(&agent.settings, survey, nodes, Some(range)).await?;
    for (reason, is_vital) in [(Reason::RangeCollides, true), (Reason::RangeHidesRoute, false)] {
        let taken = surroundings
            .collision(range)
            .filter(|taken| taken.is_vital == is_vital);
        let text = taken.map(|taken| {
            format!(
                "{}, so pods do not reach those; {CHANGE_RANGE}",
                taken.describe(range)
            )
        });
        agent.notices.set(reason, text);
    }
    // The parts of the Nodes are only a hint, and a move leaves them as they were.
    let of_proxy = survey
        .proxy
        .map_or(surroundings.pod_range, |proxy| proxy.pod_range);
    let differing =
        of_proxy.filter(|theirs| !theirs.is_supernet_of(range) && agent.settings.move_from.is_none());
    let text = differing.map(|theirs| {
        format!(
            "pods have addresses of {range}, and the cluster expects {theirs}; unless the clusterCIDR of kube-proxy \
             is {range} or empty, it masquerades the clients of Services, which policies then do not recognize"
        )
    });
    agent.notices.set(Reason::PodRangeDiffers, text);
    Ok(())
}
