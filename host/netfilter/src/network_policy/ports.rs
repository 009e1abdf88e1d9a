//! The table for the ports of a bridge: the sources of each container, and the frames that have no connection.
//!
//! An audit has the same table, in which only the last verdicts differ.

use std::net::Ipv4Addr;

use api::PortProtocol;
use model::{IfName, Mac};
use policy::{Allow, Direction, Rulebook, Sources};

use super::allowing::{View, add_members, allowing, digest, shape};
use super::denials::{Refusal, report};
use super::parts::Parts;
use crate::tables::rule::{
    ACCEPT, ARP_SENDER_ADDRESS, ARP_SENDER_MAC, DESTINATION_MAC, DROP, ETHER_TYPE, Field, INPUT_DEVICE, Ip,
    OUTPUT_DEVICE, Rule, SOURCE_MAC, Statement, count, goto,
};
use crate::tables::{Chain, ChainKind, Counter, Hook, Set, Table};

/// The bit of a MAC address that makes it one of broadcast or multicast
const GROUP_BIT: Mac = Mac::new([1, 0, 0, 0, 0, 0]);

/// The first and the last address of IPv4 multicast
const MULTICAST: [Ipv4Addr; 2] = [Ipv4Addr::new(224, 0, 0, 0), Ipv4Addr::new(239, 255, 255, 255)];

/// Priority before br_netfilter, and so before conntrack
const PRIORITY: i32 = -300;

/// Types of frames
const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const TAG: u16 = 0x8100;
const OUTER_TAG: u16 = 0x88a8;

/// Names of the sets of [`policy::Given`]
const GIVEN: &str = "given";
const ISOLATED: &str = "isolated";
const MACS: &str = "macs";

/// The chain for frames that are meant for another station
const FLOODED: &str = "flooded";

pub(super) fn table(rulebook: &Rulebook, closes: bool, forged: &Counter, parts: &mut Parts) -> Table {
    parts.begin();
    let plan = &rulebook.plan;
    let mut table = Table {
        counters: vec![forged.clone()],
        only_reports: plan.audits,
        ..Table::default()
    };
    add_refusals(&mut table, if plan.audits { ACCEPT } else { DROP }, forged);
    add_given(&mut table, rulebook);
    for (device, guard) in &plan.guards {
        let groups = guard.ingress.as_ref();
        let port = Port {
            device,
            mac: guard.mac,
            addresses: &guard.addresses,
            is_isolated: guard.is_isolated(),
            is_foreign: rulebook.sources_of(device) == Sources::Foreign,
            knows_macs: rulebook.given.macs.is_some(),
            groups: groups.map(|allows| add_groups(&mut table, parts, allows, rulebook.passes_multicast)),
            always: match rulebook.sources_of(device) == Sources::Any {
                true => Some(ACCEPT),
                false => (closes && guard.is_isolated() && !plan.audits).then_some(DROP),
            },
        };
        parts.add(&mut table, &digest(&port), |part| port.add_to(part));
    }
    let jumps = |side| {
        Set::device_jumps(
            plan.guards
                .keys()
                .map(|device| (&**device, format!("{side}-{device}"))),
        )
    };
    // An interface that is being attached has no guard yet.
    let rules = |device: Field<IfName>, map| {
        let is_unknown = device.starts_with(link::HOST_END_PREFIX);
        [vec![device.selects_chain(map)], vec![is_unknown, goto(FLOODED)]]
    };
    table
        .with_set("from", jumps("from"))
        .with_set("to", jumps("to"))
        .with_chain(
            ChainKind::Filter,
            Hook::Prerouting,
            PRIORITY,
            rules(INPUT_DEVICE, "from"),
        )
        // Frames to 01:80:c2:00:00:0x pass only this hook, and the bridge learns their source.
        .with_chain(
            ChainKind::Filter,
            Hook::Input,
            PRIORITY,
            rules(INPUT_DEVICE, "from"),
        )
        .with_chain(
            ChainKind::Filter,
            Hook::Postrouting,
            PRIORITY,
            rules(OUTPUT_DEVICE, "to"),
        )
}

/// Adds the only chains that decide against a frame
fn add_refusals(table: &mut Table, verdict: Statement, forged: &Counter) {
    for refusal in Refusal::ALL {
        let mut last = Vec::from_iter(refusal.is_forgery().then(|| count(forged)));
        last.push(verdict.clone());
        let rules = vec![report(Some(refusal.name())).into(), last];
        table
            .chains
            .insert(refusal.name().to_owned(), Chain::regular(rules));
    }
    table
        .chains
        .insert(FLOODED.to_owned(), Chain::regular(vec![vec![verdict]]));
}

/// Adds the addresses of the network, and the chain for foreign sources: [`policy::Given::spares_packet`]
fn add_given(table: &mut Table, rulebook: &Rulebook) {
    let given = &rulebook.given;
    table.sets.insert(GIVEN.to_owned(), Set::shared(&given.addresses));
    table
        .sets
        .insert(ISOLATED.to_owned(), Set::shared(&given.isolated));
    table
        .sets
        .extend(given.macs.iter().map(|macs| (MACS.to_owned(), Set::macs(macs))));
    let (source, destination) = (Ip::V4.source(), Ip::V4.destination());
    let rules = vec![
        vec![ARP_SENDER_ADDRESS.is_in(GIVEN), refuse(Refusal::ArpAddress)],
        vec![source.is_in(ISOLATED), refuse(Refusal::SourceAddress)],
        vec![destination.is_in(ISOLATED), refuse(Refusal::SourceAddress)],
        vec![
            source.is_in(GIVEN),
            destination.is_not_in(GIVEN),
            refuse(Refusal::SourceAddress),
        ],
        vec![ACCEPT],
    ];
    table.chains.insert("foreign".to_owned(), Chain::regular(rules));
}

fn refuse(refusal: Refusal) -> Statement {
    goto(refusal.name())
}

/// Adds the chain for [`policy::Guard::hears_group`], and returns its name
fn add_groups(table: &mut Table, parts: &mut Parts, allows: &[Allow], passes_multicast: bool) -> String {
    let mut allows: Vec<Allow> = allows
        .iter()
        .filter(|allow| allow.concerns_groups())
        .cloned()
        .collect();
    for ports in allows.iter_mut().filter_map(|allow| allow.ports.as_mut()) {
        ports.retain(|range| range.protocol == PortProtocol::Udp);
    }
    add_members(table, &allows);
    let name = format!("groups-{}", shape(&allows, passes_multicast));
    parts.add(table, &name, |part| {
        let [first, last] = MULTICAST.map(Into::into);
        let is_multicast = || vec![Ip::V4.destination().is_between(&first, &last), ACCEPT];
        let mut rules = Vec::from_iter(passes_multicast.then(is_multicast));
        for allow in allows {
            let mut then = Vec::from_iter(allow.has_blocks().then(|| Ip::V4.source().is_in(GIVEN)));
            then.push(ACCEPT);
            rules.extend(allowing(
                part,
                &[allow],
                (Direction::Ingress, View::Headers),
                &then,
            ));
        }
        rules.push(vec![refuse(Refusal::Group)]);
        part.chains.insert(name.clone(), Chain::regular(rules));
    });
    name
}

/// All that the two chains of a container's port depend on
#[derive(Hash)]
struct Port<'a> {
    device: &'a str,
    mac: Mac,
    addresses: &'a [Ipv4Addr],
    is_isolated: bool,
    /// It may use foreign sources
    is_foreign: bool,
    /// The table has the set of all MAC addresses
    knows_macs: bool,
    /// The chain for the multicast that it receives, unless it gets all
    groups: Option<String>,
    /// The verdict on all its frames, if it is exempt or cut off
    always: Option<Statement>,
}

impl Port<'_> {
    fn add_to(&self, table: &mut Table) {
        for (side, rules) in [("from", self.sent()), ("to", self.received())] {
            let rules = self.always.clone().map_or(rules, |verdict| vec![vec![verdict]]);
            table
                .chains
                .insert(format!("{side}-{}", self.device), Chain::regular(rules));
        }
    }

    /// Returns a rule for the frames in which a field has a MAC address that the container must not use
    fn unless_its_mac(&self, field: Field<Mac>, then: Statement) -> Rule {
        let mut rule = vec![field.is_not(&self.mac)];
        rule.extend((self.is_foreign && self.knows_macs).then(|| field.is_in(MACS)));
        rule.push(then);
        rule
    }

    fn sent(&self) -> Vec<Rule> {
        let addresses = self.addresses;
        let mut rules = vec![self.unless_its_mac(SOURCE_MAC, refuse(Refusal::SourceMac))];
        for address in addresses {
            rules.push(vec![Ip::V4.source().is(&(*address).into()), ACCEPT]);
        }
        rules.push(self.unless_its_mac(ARP_SENDER_MAC, refuse(Refusal::ArpMac)));
        // A probe for a duplicate address has no sender.
        for address in addresses.iter().chain([&Ipv4Addr::UNSPECIFIED]) {
            rules.push(vec![ARP_SENDER_ADDRESS.is(&(*address).into()), ACCEPT]);
        }
        rules.extend([TAG, OUTER_TAG].map(|kind| vec![ETHER_TYPE.is(&kind), refuse(Refusal::Tagged)]));
        if self.is_foreign {
            rules.push(vec![goto("foreign")]);
            return rules;
        }
        rules.push(vec![ETHER_TYPE.is(&IPV4), refuse(Refusal::SourceAddress)]);
        rules.push(vec![ETHER_TYPE.is(&ARP), refuse(Refusal::ArpAddress)]);
        rules.push(vec![self.unless_isolated(Refusal::SentOther)]);
        rules
    }

    fn received(&self) -> Vec<Rule> {
        let is_unicast = || DESTINATION_MAC.has_no_bit_of(&GROUP_BIT);
        let mut rules = vec![
            [
                vec![is_unicast()],
                self.unless_its_mac(DESTINATION_MAC, goto(FLOODED)),
            ]
            .concat(),
        ];
        for address in self.addresses {
            rules.push(vec![
                is_unicast(),
                Ip::V4.destination().is(&(*address).into()),
                ACCEPT,
            ]);
        }
        rules.push(vec![ETHER_TYPE.is(&ARP), ACCEPT]);
        let is_misdirected = match self.is_foreign {
            true => Ip::V4.source().is_in(ISOLATED),
            false => ETHER_TYPE.is(&IPV4),
        };
        rules.push(vec![is_unicast(), is_misdirected, refuse(Refusal::Destination)]);
        rules.push(vec![
            ETHER_TYPE.is(&IPV4),
            self.groups.as_deref().map_or(ACCEPT, goto),
        ]);
        rules.push(vec![self.unless_isolated(Refusal::ReceivedOther)]);
        rules
    }

    fn unless_isolated(&self, refusal: Refusal) -> Statement {
        if self.is_isolated { refuse(refusal) } else { ACCEPT }
    }
}
