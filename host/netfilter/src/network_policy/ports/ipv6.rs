//! The rules of a port for IPv6; they decide like `overlay`'s stages for it.
//!
//! Any test of the protocol fails for a packet whose extension headers the kernel cannot follow, and any test of a
//! field fails for a packet that is cut off before it. So only tests that pass lead to an accept.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use model::{Ipv6Prefix, SLEEVE_DEVICE, TUNNEL_PREFIX};
use policy::discovery::{HARMLESS, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION, OF_ROUTERS};
use policy::{ICMPV6, Ipv6Rules, Rulebook};

use super::{FLOODED, GROUP_BIT, IPV6, Port, Refusal, Version, add_given, refuse, rules_for_groups};
use crate::network_policy::allowing::add_members;
use crate::tables::rule::{
    ACCEPT, DESTINATION_MAC, ETHER_TYPE, ICMPV6_TYPE, INPUT_DEVICE, Ip, LINK_LOCAL, PROTOCOL, RETURN, Rule,
    SOURCE_MAC, Statement, TARGET, TARGET_SUFFIX, goto, jump,
};
use crate::tables::{Chain, Set, Table};

/// The chain that decides about the messages which are the same for all senders, and returns for other packets
const SENT: &str = "sent6";
/// The chain that accepts the neighbor discovery for an address that weaved has given to nobody
const FOREIGN_CLAIMS: &str = "foreign-claims6";
/// The chain that accepts all neighbor discovery
const RECEIVED: &str = "received6";

const NO_NEXT_HEADER: u8 = 59;

/// All that the rules of a port for IPv6 depend on, beside the port
#[derive(Hash)]
pub(super) struct Ipv6Port {
    pub(super) prefix: Ipv6Prefix,
    /// The chain for the multicast that it receives, unless it gets all
    pub(super) groups: Option<String>,
}

/// Adds what all ports share; returns the rules for arriving frames, if some host does not check its containers
pub(super) fn add_shared(table: &mut Table, rules: &Ipv6Rules, rulebook: &Rulebook) -> Option<Vec<Rule>> {
    let version = Version::Ipv6(Arc::clone(&rules.twins));
    let given = rulebook.given.sets();
    add_given(table, &version, &given);
    add_members(table, &version, &rules.members, rules_for_groups(&rules.plan));
    let source = Ip::V6.source();
    let harmless = HARMLESS.map(|kind| vec![ICMPV6_TYPE.is(&kind), ACCEPT]);

    let mut sent = Vec::from(OF_ROUTERS.map(|kind| vec![ICMPV6_TYPE.is(&kind), refuse(Refusal::Router)]));
    sent.extend(harmless.clone());
    sent.extend([
        vec![solicits(), source.is_inside(LINK_LOCAL), ACCEPT],
        vec![solicits(), source.is(&Ipv6Addr::UNSPECIFIED.into()), ACCEPT],
        vec![advertises(), is_target_in(LINK_LOCAL), ACCEPT],
        vec![PROTOCOL.is_not(&NO_NEXT_HEADER), RETURN],
        vec![refuse(Refusal::Hidden)],
    ]);
    table.chains.insert(SENT.to_owned(), Chain::regular(sent));

    let mut received = vec![vec![solicits(), ACCEPT], vec![advertises(), ACCEPT]];
    received.extend(harmless);
    table.chains.insert(RECEIVED.to_owned(), Chain::regular(received));

    if rulebook.has_foreign_sources() {
        let is_derived = is_target_in(rules.twins.prefix().whole().into());
        let claims = vec![
            vec![solicits(), source.is_not_in("given6"), ACCEPT],
            vec![solicits(), refuse(Refusal::SourceAddress)],
            vec![
                advertises(),
                is_derived,
                TARGET_SUFFIX.is_in("given-targets"),
                refuse(Refusal::Target),
            ],
            vec![advertises(), TARGET.is_not(&Ipv6Addr::UNSPECIFIED.into()), ACCEPT],
        ];
        table
            .chains
            .insert(FOREIGN_CLAIMS.to_owned(), Chain::regular(claims));
        table
            .sets
            .insert("given-targets".to_owned(), Set::target_suffixes(&given.addresses));
    }

    table.sets.insert(
        "checked6".to_owned(),
        Set::shared_macs(rules.more_senders.with(rules.checked_senders.as_ref()?)),
    );
    let from_peers = [TUNNEL_PREFIX, SLEEVE_DEVICE].map(|name| {
        vec![
            is_ipv6(),
            INPUT_DEVICE.starts_with(name),
            SOURCE_MAC.is_not_in("checked6"),
            goto(FLOODED),
        ]
    });
    Some(from_peers.into())
}

impl Ipv6Port {
    pub(super) fn addresses(&self, port: &Port<'_>) -> impl Iterator<Item = IpAddr> {
        port.addresses
            .iter()
            .map(|address| self.prefix.address(*address).into())
    }

    /// Returns rules that decide about all IPv6 from a container with a permitted MAC address
    pub(super) fn sent(&self, port: &Port<'_>) -> Vec<Rule> {
        let own = || self.addresses(port);
        let source = Ip::V6.source();
        // TCP and UDP end at the first rule.
        let is_plain = PROTOCOL.is_between(&0, &(ICMPV6 - 1));
        let mut rules = Vec::from_iter(own().map(|own| vec![source.is(&own), is_plain.clone(), ACCEPT]));
        rules.push(vec![is_ipv6(), jump(SENT)]);
        for own in own() {
            rules.push(vec![is_ipv6(), advertises(), TARGET.is(&own), ACCEPT]);
            rules.extend(port.is_foreign.then(|| vec![source.is(&own), solicits(), ACCEPT]));
        }
        rules.extend(port.is_foreign.then(|| vec![is_ipv6(), jump(FOREIGN_CLAIMS)]));
        rules.push(vec![is_ipv6(), advertises(), refuse(Refusal::Target)]);
        rules.extend(own().map(|own| vec![source.is(&own), ACCEPT]));
        rules.extend(on_link(&port.unless_isolated(Refusal::SentOther)));
        let otherwise = if port.is_foreign {
            goto("foreign6")
        } else {
            refuse(Refusal::SourceAddress)
        };
        rules.push(vec![is_ipv6(), otherwise]);
        rules
    }

    /// Returns rules that decide about the IPv6 for a container, other than that to its own addresses
    pub(super) fn received(&self, port: &Port<'_>) -> Vec<Rule> {
        let mut rules = vec![vec![is_ipv6(), jump(RECEIVED)]];
        rules.extend(on_link(&port.unless_isolated(Refusal::ReceivedOther)));
        let is_misdirected = if port.is_foreign {
            Ip::V6.source().is_in("isolated6")
        } else {
            is_ipv6()
        };
        rules.push(vec![
            DESTINATION_MAC.has_no_bit_of(&GROUP_BIT),
            is_misdirected,
            refuse(Refusal::Destination),
        ]);
        rules.push(vec![is_ipv6(), self.groups.as_deref().map_or(ACCEPT, goto)]);
        rules
    }
}

/// Returns the rules for packets from a link-local address to another one, or to a group
fn on_link(verdict: &Statement) -> [Rule; 2] {
    [LINK_LOCAL, Ip::V6.multicast()].map(|destinations| {
        vec![
            Ip::V6.source().is_inside(LINK_LOCAL),
            Ip::V6.destination().is_inside(destinations),
            verdict.clone(),
        ]
    })
}

fn is_target_in(network: ipnetwork::IpNetwork) -> Statement {
    TARGET.is_between(&network.network(), &network.broadcast())
}

fn is_ipv6() -> Statement {
    ETHER_TYPE.is(&IPV6)
}

fn solicits() -> Statement {
    ICMPV6_TYPE.is(&NEIGHBOR_SOLICITATION)
}

fn advertises() -> Statement {
    ICMPV6_TYPE.is(&NEIGHBOR_ADVERTISEMENT)
}
