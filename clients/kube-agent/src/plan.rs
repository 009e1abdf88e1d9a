//! The name and the range of the network that this node joins. The first of these that has a value decides:
//!
//! 1. the variables of the pod;
//! 2. the node's last run, unless that was in another cluster;
//! 3. the ConfigMap, which the first node has filled;
//! 4. for an installation of 0.3.0 its defaults, and for a new one the identity and the ranges of the cluster.

use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use ipnetwork::Ipv4Network;
use model::{Ipv6Prefix, NetworkName};
use options::{IpallocRange, Ipv6Choice};

use crate::nodes::Nodes;
use crate::ranges::{Surroundings, ipv6_pod_range};
use crate::settings::Settings;
use crate::state::State;
use crate::survey::Survey;

/// Beginning of the name of a cluster's network
const PREFIX: &str = "k8s-";

/// The settings with which weaved starts
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) network: NetworkName,
    /// None leaves it to weaved's state
    pub(crate) range: Option<Ipv4Network>,
    /// None leaves it to the variable of the pod
    pub(crate) ipv6_prefix: Option<Ipv6Prefix>,
    /// The state on this node is that of another cluster
    pub(crate) sets_state_aside: bool,
}

impl Plan {
    /// Returns the plan of a node that has run before, for a start without the API server
    pub(crate) fn resume(settings: &Settings, state: &State) -> Option<Self> {
        let (network, range, last_prefix) = match state {
            State::Absent => return None,
            State::Unmarked { .. } => (NetworkName::WEAVE, None, None),
            State::Marked(mark) => (mark.network, mark.range, mark.ipv6_prefix),
        };
        Some(Self {
            network: settings.network.unwrap_or(network),
            range: settings.range.map_or(range, fixed),
            ipv6_prefix: match settings.ipv6 {
                Some(Ipv6Choice::Prefix(prefix)) => Some(prefix),
                Some(Ipv6Choice::Off) => None,
                Some(Ipv6Choice::Auto) | None => last_prefix,
            },
            sets_state_aside: false,
        })
    }

    /// Returns the plan, or the reason for which weaved must not start yet
    pub(crate) fn decide(
        settings: &Settings,
        state: &State,
        (survey, nodes): (&Survey, &Nodes),
        surroundings: &Surroundings,
    ) -> Result<Self> {
        let registry = &survey.registry;
        let sets_state_aside = is_foreign(state, &settings.node, survey, nodes);
        if let Some(mut plan) = Self::resume(settings, state).filter(|_plan| !sets_state_aside) {
            if matches!(state, State::Unmarked { .. }) {
                plan.network = settings.network.or(registry.network).unwrap_or(plan.network);
            }
            plan.ipv6_prefix = ipv6_prefix(settings, plan.ipv6_prefix, false, (survey, nodes))?;
            return Ok(plan);
        }
        let is_running = !registry.oldest_peers(&settings.node, nodes).is_empty();
        // Peers that the operator names may be a network outside the cluster, which has the default name.
        let has_own_name = !is_running && settings.peers.is_none();
        let own_name = survey
            .cluster
            .as_deref()
            .filter(|_uid| has_own_name)
            .and_then(name_of);
        let network = settings
            .network
            .or(registry.network)
            .or(own_name)
            .unwrap_or_default();
        let range = match settings.range.or_else(|| registry.range.map(IpallocRange::Range)) {
            Some(range) => fixed(range),
            None if is_running => bail!(
                "the running nodes have not told their range yet; wait for their update, or set IPALLOC_RANGE to it"
            ),
            None => Some(surroundings.free_range().context(
                "all standard ranges overlap addresses of the cluster or routes of this node; set IPALLOC_RANGE",
            )?),
        };
        if let Some(range) = range.filter(|_range| !is_running)
            && let Some(taken) = surroundings.collision(range)
        {
            let example = surroundings.free_range().map(|free| format!(", such as {free}"));
            bail!(
                "{}; set IPALLOC_RANGE to another range{}",
                taken.describe(range),
                example.unwrap_or_default()
            );
        }
        Ok(Self {
            network,
            range,
            ipv6_prefix: ipv6_prefix(
                settings,
                None,
                has_own_name && registry.network.is_none(),
                (survey, nodes),
            )?,
            sets_state_aside,
        })
    }
}

/// Returns the IPv6 prefix; only a new installation takes that of the cluster without being asked
fn ipv6_prefix(
    settings: &Settings,
    of_last_run: Option<Ipv6Prefix>,
    is_new: bool,
    (survey, nodes): (&Survey, &Nodes),
) -> Result<Option<Ipv6Prefix>> {
    let known = survey.registry.ipv6_prefix.or(of_last_run);
    let of_cluster = |range| {
        Ipv6Prefix::try_from(range)
            .with_context(|| format!("the cluster's range {range} cannot be the WEAVE_IPV6_PREFIX"))
    };
    let of_cluster = ipv6_pod_range(survey, nodes).map(of_cluster).transpose();
    Ok(match settings.ipv6 {
        Some(Ipv6Choice::Off) => None,
        Some(Ipv6Choice::Prefix(prefix)) => Some(prefix),
        Some(Ipv6Choice::Auto) if known.is_none() => of_cluster?,
        // With a range that is too small, pods get IPv4, and an Event tells.
        None if known.is_none() && is_new => of_cluster.unwrap_or_default(),
        Some(Ipv6Choice::Auto) | None => known,
    })
}

/// Returns the range of an option that names one
pub(crate) const fn fixed(option: IpallocRange) -> Option<Ipv4Network> {
    match option {
        IpallocRange::Range(range) => Some(range),
        IpallocRange::Auto | IpallocRange::Off => None,
    }
}

fn is_foreign(state: &State, node: &str, survey: &Survey, nodes: &Nodes) -> bool {
    match state {
        State::Absent => false,
        State::Marked(mark) => {
            mark.cluster.is_some() && survey.cluster.is_some() && mark.cluster != survey.cluster
        }
        // 0.3.0 names no cluster. But if it has run in this one, it has registered, and written since the Node exists.
        State::Unmarked { changed } => {
            let is_registered = survey.registry.entries.iter().any(|entry| entry.node == node);
            let created: Option<SystemTime> = nodes.0.get(node).and_then(|own| own.created);
            !is_registered && created.is_some_and(|created| *changed < created)
        }
    }
}

/// Returns the name of the network of the cluster with this uid
fn name_of(cluster: &str) -> Option<NetworkName> {
    let digits = cluster.chars().filter(char::is_ascii_alphanumeric);
    let name: String = PREFIX.chars().chain(digits).take(NetworkName::MAX).collect();
    name.to_ascii_lowercase().parse().ok()
}

#[cfg(test)]
mod tests;
