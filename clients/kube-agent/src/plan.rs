//! The settings of the network that this node joins. The first of these that has a value decides:
//!
//! 1. the variables of the pod;
//! 2. the other running nodes;
//! 3. the node's last run, if it has had an address in this cluster;
//! 4. the record of this cluster, or the proposal of its first node;
//! 5. for an installation of 0.3.0 its defaults, and for a new one the identity and the ranges of the cluster.

use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use ipnetwork::Ipv4Network;
use model::Ipv6Prefix;
use options::{IpallocRange, Ipv6Choice};

use crate::agreement;
use crate::nodes::Nodes;
use crate::ranges::{Surroundings, former_ipv6_range, ipv6_pod_range};
use crate::settings::Settings;
use crate::shared::{FormerRanges, Shared, name_of};
use crate::state::State;
use crate::survey::Survey;

/// The settings with which weaved starts
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) shared: Shared,
    /// The state on this node is that of another cluster, or a copy from another Node
    pub(crate) sets_state_aside: bool,
    /// No network is known to exist, so the other nodes have to learn these settings before weaved starts
    pub(crate) is_proposal: bool,
}

impl Plan {
    /// Returns the plan of a node that has run before, for a start without the API server
    pub(crate) fn resume(settings: &Settings, state: &State) -> Option<Self> {
        Some(Self {
            shared: with_variables(state.last_run()?, settings),
            sets_state_aside: false,
            is_proposal: false,
        })
    }

    /// Returns the plan, or the reason for which weaved must not start yet
    pub(crate) fn decide(
        settings: &Settings,
        state: &State,
        (survey, nodes): (&Survey, &Nodes),
        surroundings: &Surroundings,
    ) -> Result<Self> {
        let sets_state_aside = is_foreign(state, &settings.node, survey, nodes);
        let state = if sets_state_aside { &State::Absent } else { state };
        let agreed = agreement::agreed(survey, nodes);
        let is_founded = state.has_joined() || agreed.as_ref().is_some_and(|agreed| agreed.is_founded);
        let binding = agreement::binding(&settings.node, survey, nodes);
        let known = known_settings(state, agreed.map(|agreed| agreed.shared), binding);
        let mut shared = with_variables(known.unwrap_or_else(|| new_network(settings, survey)), settings);

        if let Some(former) = shared
            .moved_from
            .as_mut()
            .filter(|_former| settings.move_from.is_some())
        {
            former.ipv6 = former.ipv6.or_else(|| former_ipv6_range(survey, nodes));
        }
        if settings.range.is_none() && !state.has_joined() {
            shared.range = Some(choose_range(shared.range, is_founded, surroundings)?);
        }
        // A proposal may be older than the declaration of the move.
        let is_prefix_void = !is_founded && shared.prefix_collision().is_some();
        if shared.ipv6_prefix.is_none() || is_prefix_void {
            let is_new = known.is_none() && settings.peers.is_none();
            let of_cluster = prefix_of_cluster(&shared, survey, nodes);
            match settings.ipv6 {
                Some(Ipv6Choice::Auto) => shared.ipv6_prefix = of_cluster?,
                // With a range that is too small, pods get IPv4, and an Event tells.
                None if is_new || is_prefix_void => shared.ipv6_prefix = of_cluster.unwrap_or_default(),
                Some(Ipv6Choice::Off | Ipv6Choice::Prefix(_)) | None => {}
            }
        }
        // Annotations and the record can outlast an installation, so they excuse no check. The ConfigMap goes with the
        // manifest, and if a tool has only emptied it, the nodes that really run fill it again within seconds.
        let registry = &survey.stored.registry;
        let is_first = *state == State::Absent && !registry.knows_another_node(&settings.node, nodes);
        if (is_first || !is_founded)
            && let Some(collision) = shared.prefix_collision()
        {
            bail!("{collision}; set WEAVE_IPV6_PREFIX to another prefix, or to auto");
        }
        if is_first {
            ensure_fit(&shared, surroundings)?;
        }
        Ok(Self {
            shared,
            sets_state_aside,
            is_proposal: !is_founded,
        })
    }

    /// Returns true if a weaved that runs with the other plan does not fulfill this one
    pub(crate) fn needs_restart_of(&self, running: &Self) -> bool {
        self.sets_state_aside || self.shared != running.shared
    }
}

/// Weighs the last run of this node against the cluster; none if neither knows a network
fn known_settings(state: &State, agreed: Option<Shared>, binding: Option<Shared>) -> Option<Shared> {
    let (last, agreed) = match (state.last_run(), agreed) {
        (Some(last), Some(agreed)) if state.has_joined() => (last, agreed),
        (last, agreed) => return agreed.or(last),
    };
    let Shared {
        network,
        range,
        ipv6_prefix,
        moved_from,
    } = binding.unwrap_or(last);
    Some(Shared {
        network: if matches!(state, State::Unmarked { .. }) {
            agreed.network
        } else {
            network
        },
        range,
        ipv6_prefix: match binding {
            // The cluster may have given its prefix up while this node was off, so its "none" counts too.
            Some(_certain) => ipv6_prefix,
            // IPv6 comes node by node, so a source without a prefix may only be behind.
            None => ipv6_prefix.or(agreed.ipv6_prefix),
        },
        // No change removes these ranges, so a source without them is always behind.
        moved_from: moved_from.or(last.moved_from).or(agreed.moved_from),
    })
}

fn new_network(settings: &Settings, survey: &Survey) -> Shared {
    // Peers that the operator names may be a network outside the cluster, which has the default name.
    let cluster = survey.cluster.as_deref().filter(|_uid| settings.peers.is_none());
    Shared {
        network: cluster.and_then(name_of).unwrap_or_default(),
        ..Shared::default()
    }
}

/// Replaces the settings that the operator has chosen
fn with_variables(known: Shared, settings: &Settings) -> Shared {
    let declared_move = settings.move_from.map(|declared| {
        let same_move = known.moved_from.filter(|former| former.ipv4 == declared.ipv4);
        FormerRanges {
            ipv4: declared.ipv4,
            ipv6: declared.ipv6.or_else(|| same_move?.ipv6),
        }
    });
    Shared {
        network: settings.network.unwrap_or(known.network),
        range: settings.range.map_or(known.range, fixed),
        ipv6_prefix: match settings.ipv6 {
            Some(Ipv6Choice::Prefix(prefix)) => Some(prefix),
            Some(Ipv6Choice::Off) => None,
            Some(Ipv6Choice::Auto) | None => known.ipv6_prefix,
        },
        moved_from: declared_move.or(known.moved_from),
    }
}

fn choose_range(
    known: Option<Ipv4Network>,
    is_founded: bool,
    surroundings: &Surroundings,
) -> Result<Ipv4Network> {
    if is_founded {
        return known.context(
            "the running nodes have not told their range yet; wait for their update, or set IPALLOC_RANGE to it",
        );
    }
    // Routes differ between nodes, which would then replace each other's proposals forever.
    let proposed = known.filter(|range| surroundings.collision(*range).is_none_or(|taken| !taken.is_vital));
    proposed.or_else(|| surroundings.free_range()).context(
        "all standard ranges overlap addresses of the cluster or routes of this node; set IPALLOC_RANGE",
    )
}

/// Returns the prefix for a dual-stack cluster: its range for pods, unless another network has or had that
fn prefix_of_cluster(shared: &Shared, survey: &Survey, nodes: &Nodes) -> Result<Option<Ipv6Prefix>> {
    if shared.moved_from.is_some_and(|former| former.ipv6.is_some()) {
        // All nodes of a cluster draw the same one.
        let identity = survey.cluster.as_deref().unwrap_or_default();
        let seed = identity
            .bytes()
            .fold(0_u64, |seed, byte| seed.rotate_left(5) ^ u64::from(byte));
        return Ok(Some(Ipv6Prefix::drawn_from(seed)));
    }
    let to_prefix = |range| {
        Ipv6Prefix::try_from(range)
            .with_context(|| format!("the cluster's range {range} cannot be the WEAVE_IPV6_PREFIX"))
    };
    ipv6_pod_range(survey, nodes).map(to_prefix).transpose()
}

/// Fails if a new installation would take addresses that are in use
fn ensure_fit(shared: &Shared, surroundings: &Surroundings) -> Result<()> {
    if let Some(range) = shared.range
        && let Some(taken) = surroundings.collision(range)
    {
        let example = surroundings.free_range().map(|free| format!(", such as {free}"));
        bail!(
            "{}; set IPALLOC_RANGE to another range{}",
            taken.describe(range),
            example.unwrap_or_default()
        );
    }

    Ok(())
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
            let original = nodes
                .0
                .values()
                .find(|other| Some(&other.uid) == mark.node.as_ref());
            // A Node that was renamed is listed twice for a while, with one address.
            let is_clone = original
                .zip(nodes.0.get(node))
                .is_some_and(|(original, own)| original.address != own.address);
            is_clone || (mark.cluster.is_some() && survey.cluster.is_some() && mark.cluster != survey.cluster)
        }
        // 0.3.0 names no cluster. But if it has run in this one, it has registered, and written since the Node exists.
        State::Unmarked { changed } => {
            let is_registered = survey
                .stored
                .registry
                .entries
                .iter()
                .any(|entry| entry.node == node);
            let created: Option<SystemTime> = nodes.0.get(node).and_then(|own| own.created);
            !is_registered && created.is_some_and(|created| *changed < created)
        }
    }
}

#[cfg(test)]
mod tests;
