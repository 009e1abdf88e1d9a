//! Compares a running network with its cluster. It keeps its settings, and the operator is told.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use api::routes;
use ipnetwork::{IpNetwork, Ipv4Network};
use model::Ipv6Prefix;

use crate::handover::ALL_AT_ONCE;
use crate::nodes::Nodes;
use crate::notices::Reason;
use crate::ranges::{Surroundings, ipv6_pod_range};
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

    if let Ok(ipv6) = agent.weaved.call(&routes::IPV6).await {
        compare_ipv6(agent, &ipv6, &survey, &nodes);
    }
    if let Some(ipam) = status.ipam {
        compare_range(agent, ipam.range, &survey, &nodes).await?;
    }
    Ok(true)
}

fn compare_ipv6(agent: &Agent, ipv6: &api::Ipv6Status, survey: &Survey, nodes: &Nodes) {
    let unused =
        ipv6_pod_range(survey, nodes).filter(|_range| !ipv6.enabled && agent.settings.ipv6.is_none());
    let text = unused.map(|range| {
        let cure = match Ipv6Prefix::try_from(range) {
            Ok(_prefix) => "set WEAVE_IPV6_PREFIX=auto, and recreate the pods".to_owned(),
            Err(error) => format!("that range does not suit WEAVE_IPV6_PREFIX: {error}"),
        };
        format!("the cluster has {range} for pods, but they get only IPv4 addresses; {cure}")
    });
    agent.notices.set(Reason::OnlyIpv4, text);

    let both = ipv6
        .prefix
        .zip(survey.proxy.and_then(|proxy| proxy.ipv6_pod_range));
    let text = both
        .filter(|(prefix, theirs)| !theirs.is_supernet_of(prefix.whole()))
        .map(|(prefix, theirs)| differing_range(prefix.whole().into(), theirs.into()));
    agent.notices.set(Reason::Ipv6RangeDiffers, text);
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
    let text = differing.map(|theirs| differing_range(range.into(), theirs.into()));
    agent.notices.set(Reason::PodRangeDiffers, text);
    Ok(())
}

fn differing_range(range: IpNetwork, theirs: IpNetwork) -> String {
    format!(
        "pods have addresses of {range}, and the cluster expects {theirs}; unless the clusterCIDR of kube-proxy \
         is {range} or empty, it masquerades the clients of Services, which policies then do not recognize"
    )
}
