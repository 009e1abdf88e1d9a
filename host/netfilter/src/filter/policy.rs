//! Packet filter policy, independent of the syntax of filters.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::{ExposeScope, ExposeTo};
use ipnetwork::IpNetwork;
use model::IfName;

use crate::container_side::ContainerSide;

/// Name of the devices on which packets of containers arrive
pub(super) const CONTAINER_DEVICES: &str = "container-devices";

/// State of the host that determines the rules
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HostState<'a> {
    /// Device of the network
    pub(super) device: &'a IfName,
    pub(super) container_side: &'a ContainerSide,
    /// Sources that reach containers through this host; none without exposed addresses
    pub(super) exposed: Option<&'a ExposeTo>,
}

/// A rule; the first match decides
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    /// Device on which a packet arrives
    pub(super) ingress: Device,
    /// Device on which a packet leaves
    pub(super) egress: Device,
    pub(super) traffic: Traffic,
    pub(super) from: Option<IpNetwork>,
    pub(super) to: Option<IpAddr>,
    pub(super) verdict: Verdict,
}

/// A rule, for each member of a list that changes with the host
#[derive(Debug)]
pub(super) struct Clause(pub(super) Each, pub(super) Rule);

/// Members of a clause, with their name: nftables has a set for them, and `iptables` a rule for each
#[derive(Debug)]
pub(super) enum Each {
    Once,
    /// Packets that arrive on a device
    Ingress(&'static str, Vec<IfName>),
    /// Packets that arrive on a device, and leave on another one
    Leaving(&'static str, Vec<IfName>),
    From(&'static str, BTreeSet<IpNetwork>),
    To(&'static str, BTreeSet<IpAddr>),
}

/// Condition for a device
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Device {
    Any,
    Is(IfName),
    Not(IfName),
}

/// Kind of traffic
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Traffic {
    All,
    /// Datagrams and new TCP connections to the ports that weaved uses on every host. Other segments are replies to
    /// a client with such a port, which masquerading picks at random.
    Ports,
    /// Traffic to all ports of weaved on this host
    HostPorts,
    /// Packets of connections that were accepted in the other direction
    Replies,
    /// Packets of connections whose destination a rule has translated
    Translated,
    /// TCP resets without an entry of conntrack
    UntrackedResets,
    /// DNS queries
    Dns,
}

/// Decision about a packet
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Accept the packet, unless a rule of others drops it
    Accept,
    /// Leave the decision to rules of others
    Pass,
    Drop,
}

impl Rule {
    const fn new(traffic: Traffic, verdict: Verdict) -> Self {
        Self {
            ingress: Device::Any,
            egress: Device::Any,
            traffic,
            from: None,
            to: None,
            verdict,
        }
    }

    fn between(ingress: Device, egress: Device, traffic: Traffic, verdict: Verdict) -> Self {
        Self {
            ingress,
            egress,
            ..Self::new(traffic, verdict)
        }
    }
}

impl Clause {
    fn rules(self) -> Vec<Rule> {
        let Self(each, rule) = self;
        let with = |change: &dyn Fn(&mut Rule)| {
            let mut rule = rule.clone();
            change(&mut rule);
            rule
        };
        let arriving = |device: &IfName| with(&|rule| rule.ingress = Device::Is(device.clone()));
        let leaving = |device: &IfName| Rule {
            egress: Device::Not(device.clone()),
            ..arriving(device)
        };
        let from = |network| with(&|rule| rule.from = Some(network));
        let to = |address| with(&|rule| rule.to = Some(address));
        match each {
            Each::Once => vec![rule],
            Each::Ingress(_, devices) => devices.iter().map(arriving).collect(),
            Each::Leaving(_, devices) => devices.iter().map(leaving).collect(),
            Each::From(_, networks) => networks.into_iter().map(from).collect(),
            Each::To(_, addresses) => addresses.into_iter().map(to).collect(),
        }
    }
}

/// Returns the clauses for packets to this host: containers reach no port of weaved
///
/// They match containers by device, by destination address, and by source address.
pub(super) fn input_clauses(host: &HostState<'_>) -> [Clause; 4] {
    let side = host.container_side;
    [
        (
            Each::Ingress(CONTAINER_DEVICES, side.devices().cloned().collect()),
            Verdict::Drop,
        ),
        (Each::To("addresses", side.addresses.clone()), Verdict::Drop),
        (Each::From("excluded", side.excluded.clone()), Verdict::Pass),
        (Each::From("networks", side.networks.clone()), Verdict::Drop),
    ]
    .map(|(each, verdict)| Clause(each, Rule::new(Traffic::HostPorts, verdict)))
}

/// Returns the rules of [`input_clauses`]
pub(super) fn input(host: &HostState<'_>) -> Vec<Rule> {
    input_clauses(host).into_iter().flat_map(Clause::rules).collect()
}

/// Returns rules that accept DNS queries of containers, even if others drop packets without a matching rule
pub(super) fn dns_queries(host: &HostState<'_>) -> Vec<Rule> {
    let devices = host.container_side.devices();
    let by = |device: &IfName| Rule {
        ingress: Device::Is(device.clone()),
        ..Rule::new(Traffic::Dns, Verdict::Accept)
    };
    devices.map(by).collect()
}

/// Returns the rule that accepts frames that a bridge forwards between containers
pub(super) fn between_containers(host: &HostState<'_>) -> Rule {
    let is = Device::Is(host.device.clone());
    Rule::between(is.clone(), is, Traffic::All, Verdict::Accept)
}

/// Returns rules that drop the same packets, and leave the rest to others
pub(super) fn only_drops(mut rules: Vec<Rule>) -> Vec<Rule> {
    for rule in rules.iter_mut().filter(|rule| rule.verdict == Verdict::Accept) {
        rule.verdict = Verdict::Pass;
    }
    rules
}

/// Returns the clauses for packets that this host forwards
///
/// Containers cannot reach weaved on other hosts under the masqueraded address of this host. On an exposed host, they
/// reach the outside, and allowed sources reach them. `bridged` accepts frames that a bridge forwards between
/// containers.
pub(super) fn forward_clauses(host: &HostState<'_>, bridged: bool) -> Vec<Clause> {
    let side = host.container_side;
    let (is, not) = (Device::Is(host.device.clone()), Device::Not(host.device.clone()));
    let inward = |traffic, verdict| Rule::between(not.clone(), is.clone(), traffic, verdict);
    let verdict = |scope| match host.exposed.is_some_and(|exposed| exposed.has(scope)) {
        true => Verdict::Accept,
        false => Verdict::Drop,
    };
    let bridges = || Each::Ingress("bridges", side.bridges.iter().cloned().collect());
    let from_bridges = Clause(
        bridges(),
        Rule::between(
            Device::Any,
            is.clone(),
            Traffic::All,
            verdict(ExposeScope::Docker),
        ),
    );
    let mut clauses = Vec::new();
    if bridged {
        // First, because these are most packets, and each evaluated rule delays them.
        clauses.push(Clause(Each::Once, between_containers(host)));
    }
    if host.exposed.is_some() {
        // Masquerading gives a client any port. Only conntrack tells a datagram to it from one to another weaved.
        let from_network = Rule::between(is.clone(), not.clone(), Traffic::Replies, Verdict::Accept);
        let from_others = Rule::between(Device::Any, not.clone(), Traffic::Replies, Verdict::Pass);
        clauses.extend([Clause(Each::Once, from_network), Clause(bridges(), from_others)]);
    }
    let leaving = Each::Leaving(CONTAINER_DEVICES, side.devices().cloned().collect());
    clauses.push(Clause(leaving, Rule::new(Traffic::Ports, Verdict::Drop)));
    let Some(exposed) = host.exposed else {
        clauses.push(from_bridges);
        return clauses;
    };
    let allowed = exposed.scopes().iter().filter_map(|scope| match scope {
        ExposeScope::Network(network) => Some(*network),
        ExposeScope::Host | ExposeScope::Underlay | ExposeScope::Docker | ExposeScope::Published => None,
    });
    if exposed.has(ExposeScope::Published) {
        let translated = Rule::between(Device::Any, is.clone(), Traffic::Translated, Verdict::Accept);
        clauses.push(Clause(Each::Once, translated));
        // A refusal that IPVS has to translate: the lookup of Open vSwitch has already ended its connection.
        let refusal = Rule::between(is.clone(), is.clone(), Traffic::UntrackedResets, Verdict::Accept);
        clauses.extend((!bridged).then_some(Clause(Each::Once, refusal)));
    }
    clauses.extend([
        Clause(Each::Once, inward(Traffic::Replies, Verdict::Accept)),
        Clause(
            Each::From("allowed", allowed.collect()),
            inward(Traffic::All, Verdict::Accept),
        ),
        from_bridges,
        Clause(Each::Once, inward(Traffic::All, verdict(ExposeScope::Underlay))),
        Clause(Each::Once, Rule::between(is, not, Traffic::All, Verdict::Accept)),
    ]);
    clauses
}

/// Returns the rules of [`forward_clauses`]
pub(super) fn forward(host: &HostState<'_>, bridged: bool) -> Vec<Rule> {
    forward_clauses(host, bridged)
        .into_iter()
        .flat_map(Clause::rules)
        .collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::filter) fn container_side() -> ContainerSide {
        ContainerSide {
            own: Some("weave".parse().unwrap()),
            bridges: ["docker0".parse().unwrap()].into(),
            addresses: ["10.32.0.1".parse().unwrap()].into(),
            networks: ["10.32.0.0/12".parse().unwrap(), "fd00::/64".parse().unwrap()].into(),
            excluded: ["10.40.5.0/24".parse().unwrap()].into(),
            ..ContainerSide::default()
        }
    }

    /// Returns the decision about a packet
    fn decide(rules: &[Rule], ingress: &str, egress: &str, traffic: Traffic, from: &str) -> Option<Verdict> {
        let is = |device: &Device, name: &str| match device {
            Device::Any => true,
            Device::Is(device) => device.as_str() == name,
            Device::Not(device) => device.as_str() != name,
        };
        let from: IpAddr = from.parse().unwrap();
        let found = rules.iter().find(|rule| {
            is(&rule.ingress, ingress)
                && is(&rule.egress, egress)
                && (rule.traffic == Traffic::All || rule.traffic == traffic)
                && rule.from.is_none_or(|network| network.contains(from))
        });
        found.map(|rule| rule.verdict)
    }

    #[test]
    fn exposed_host_forwards_only_from_allowed_sources() {
        use Verdict::{Accept, Drop};

        let (device, container_side) = ("weave".parse().unwrap(), container_side());
        let of = |exposed: Option<&str>| {
            let to = exposed.map(|text| -> ExposeTo {
                let scopes = text.split(',').map(|scope| scope.parse::<ExposeScope>().unwrap());
                scopes.collect()
            });
            let host = HostState {
                device: &device,
                container_side: &container_side,
                exposed: to.as_ref(),
            };
            forward(&host, false)
        };
        // Packets on eth0 from the allowed and another network, and packets on docker0.
        for (exposed, allowed, other, docker) in [
            (None, None, None, Some(Drop)),
            (Some("host"), Some(Drop), Some(Drop), Some(Drop)),
            (Some("underlay"), Some(Accept), Some(Accept), Some(Drop)),
            (Some("docker"), Some(Drop), Some(Drop), Some(Accept)),
            (Some("192.168.7.0/24"), Some(Accept), Some(Drop), Some(Drop)),
            (Some("172.17.0.0/16"), Some(Drop), Some(Drop), Some(Accept)),
            (Some("underlay,docker"), Some(Accept), Some(Accept), Some(Accept)),
        ] {
            let rules = of(exposed);
            let into = |by, traffic, from| decide(&rules, by, "weave", traffic, from);
            assert_eq!(into("eth0", Traffic::All, "192.168.7.9"), allowed, "{exposed:?}");
            assert_eq!(into("eth0", Traffic::All, "192.168.8.9"), other, "{exposed:?}");
            assert_eq!(into("docker0", Traffic::All, "172.17.0.2"), docker, "{exposed:?}");
            let open = exposed.map(|_to| Accept);
            assert_eq!(into("eth0", Traffic::Replies, "8.8.8.8"), open, "{exposed:?}");
            assert_eq!(decide(&rules, "weave", "eth0", Traffic::All, "10.32.0.9"), open);
            // The rules do not apply to traffic outside the network or inside it.
            assert_eq!(decide(&rules, "eth0", "docker0", Traffic::All, "8.8.8.8"), None);
            assert_eq!(decide(&rules, "weave", "weave", Traffic::All, "10.32.0.9"), None);
            for by in ["weave", "docker0"] {
                assert_eq!(
                    decide(&rules, by, "eth0", Traffic::Ports, "10.32.0.9"),
                    Some(Drop)
                );
                assert_eq!(decide(&rules, by, by, Traffic::Ports, "10.32.0.9"), None);
            }
        }
    }

    #[test]
    fn accepts_bridged_frames_between_containers_first() {
        let (device, container_side) = ("weave".parse().unwrap(), container_side());
        let host = HostState {
            device: &device,
            container_side: &container_side,
            exposed: Some(&ExposeTo::default()),
        };
        let rules = forward(&host, true);
        let between = decide(&rules, "weave", "weave", Traffic::All, "10.32.0.9");
        assert_eq!(between, Some(Verdict::Accept));
    }

    #[test]
    fn closes_ports_by_device_address_and_source() {
        let (device, container_side) = ("weave".parse().unwrap(), container_side());
        let host = HostState {
            device: &device,
            container_side: &container_side,
            exposed: None,
        };
        let rules = input(&host);
        assert!(rules.iter().all(|rule| rule.traffic == Traffic::HostPorts));
        for (device_name, from, verdict) in [
            ("weave", "192.168.7.9", Some(Verdict::Drop)),
            ("docker0", "192.168.7.9", Some(Verdict::Drop)),
            ("eth0", "10.33.0.9", Some(Verdict::Drop)),
            ("eth0", "10.40.5.9", Some(Verdict::Pass)),
        ] {
            // Rules for destination addresses are checked below.
            let rules: Vec<Rule> = rules.iter().filter(|rule| rule.to.is_none()).cloned().collect();
            assert_eq!(
                decide(&rules, device_name, "", Traffic::HostPorts, from),
                verdict,
                "{device_name} {from}"
            );
        }
        let by_address = rules.iter().find(|rule| rule.to.is_some()).unwrap();
        assert_eq!(by_address.verdict, Verdict::Drop);
    }
}
