//! Rules that open the same ports to different peers, as the policies of a shared server do.

use std::collections::BTreeMap;

use policy::{Allow, Peers, PortRange};

/// Number of tests for peers from which one test of their ports saves more than its chain costs
const MANY_PEERS: usize = 3;

/// The common ports of some rules, and all their peers; a packet has to match both
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) ports: Allow,
    pub(super) peers: Allow,
}

/// Returns the services of some rules, and the remaining rules; no port belongs to two services
pub(super) fn split(allows: &[Allow]) -> (Vec<Service>, Vec<Allow>) {
    let mut by_ports: BTreeMap<&[PortRange], Vec<&Peers>> = BTreeMap::new();
    for allow in allows {
        if let (Some(ports), Some(peers)) = (&allow.ports, &allow.peers) {
            by_ports.entry(ports).or_default().extend(peers);
        }
    }
    let mut taken: Vec<PortRange> = Vec::new();
    by_ports.retain(|ports, peers| {
        let is_free = |range: &PortRange| !taken.iter().any(|other| overlap(range, other));
        let is_service = peers.len() >= MANY_PEERS && ports.iter().all(is_free);
        if is_service {
            taken.extend(*ports);
        }
        is_service
    });
    let is_in_service = |allow: &Allow| {
        let ports = allow.ports.as_deref();
        allow.peers.is_some() && ports.is_some_and(|ports| by_ports.contains_key(ports))
    };
    let others = allows.iter().filter(|allow| !is_in_service(allow));
    let services = by_ports.iter().map(|(ports, peers)| Service {
        ports: Allow {
            peers: None,
            ports: Some(ports.to_vec()),
        },
        peers: Allow {
            peers: Some(peers.iter().copied().cloned().collect()),
            ports: None,
        },
    });
    (services.collect(), others.cloned().collect())
}

fn overlap(one: &PortRange, other: &PortRange) -> bool {
    one.protocol == other.protocol && one.first <= other.last && other.first <= one.last
}

#[cfg(test)]
mod tests {
    use api::PortProtocol;

    use super::*;

    /// Returns a rule for a range of TCP ports, and for one peer for each number
    fn allow((first, last): (u16, u16), peers: &[u32]) -> Allow {
        let peer = |&number: &u32| Peers::Ranges(vec![(number.into(), number.into())]);
        let protocol = PortProtocol::Tcp;
        Allow {
            peers: (!peers.is_empty()).then(|| peers.iter().map(peer).collect()),
            ports: Some(vec![PortRange {
                protocol,
                first,
                last,
            }]),
        }
    }

    #[test]
    fn joins_many_peers_of_the_same_ports_unless_another_service_has_one_of_these() {
        let remaining = [
            allow((80, 81), &[4, 5, 6]),
            allow((80, 80), &[]),
            allow((443, 443), &[1, 2]),
        ];
        let joined = [allow((80, 80), &[1]), allow((80, 80), &[2, 3])];
        let (services, others) = split(&[&remaining[..], &joined].concat());
        assert_eq!(others, remaining);
        let expected = Service {
            ports: allow((80, 80), &[]),
            peers: Allow {
                ports: None,
                ..allow((80, 80), &[1, 2, 3])
            },
        };
        assert_eq!(services, [expected]);
    }
}
