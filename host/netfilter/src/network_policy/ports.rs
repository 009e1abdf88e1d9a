//! The table for the ports of a bridge: the sources of each container, and the frames that have no connection.
//!
//! An audit has the same table, in which only the last verdicts differ.

mod ipv6;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use api::PortProtocol;
use link::HOST_END_PREFIX;
use model::Mac;
use policy::{Allow, Direction, GivenSets, Guard, Plan, Rulebook, Sources, Twins};

use self::ipv6::Ipv6Port;
use super::allowing::{View, add_members, allowing, digest, shape};
use super::denials::{Refusal, report};
use super::parts::{Parts, SharedParts};
use super::version::Version;
use crate::tables::rule::{
    ACCEPT, ARP_SENDER_ADDRESS, ARP_SENDER_MAC, DESTINATION_MAC, DROP, ETHER_TYPE, Field, GROUP_BIT,
    INPUT_DEVICE, Ip, OUTPUT_DEVICE, Rule, SOURCE_MAC, Statement, count, goto,
};
use crate::tables::{Chain, Counter, Hook, Set, Table};

/// Priority before br_netfilter, and so before conntrack; no chain of others should have it, or that of the copy
const PRIORITY: i32 = -312;

/// Types of frames
const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
const TAG: u16 = 0x8100;
const OUTER_TAG: u16 = 0x88a8;

/// Names of the sets of [`policy::Given`]
const GIVEN: &str = "given";
const ISOLATED: &str = "isolated";
const MACS: &str = "macs";

/// The set of the ports that have chains
const GUARDED: &str = "guarded";

/// The chain for frames that are meant for another station
const FLOODED: &str = "flooded";

/// The parts of the table for the ports, by their names
pub(super) type PortParts = Parts<String, PortInput>;

/// All that the part for a port is built from
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PortInput {
    guard: Arc<Guard>,
    ipv6: Option<(Arc<Twins>, Arc<Guard>)>,
    sources: Sources,
    second_mac: Option<Mac>,
    is_cut_off: bool,
    knows_macs: bool,
    passes_multicast: bool,
}

/// Names of the maps for the frames from and to the ports
const SIDES: [&str; 2] = ["from", "to"];

pub(super) fn table(rulebook: &Rulebook, closes: bool, forged: &Counter, parts: &mut PortParts) -> Table {
    let plan = &rulebook.plan;
    let inputs = plan.guards.iter().map(|(device, guard)| {
        let input = PortInput {
            guard: Arc::clone(guard),
            ipv6: rulebook
                .ipv6
                .as_ref()
                .and_then(|ipv6| Some((Arc::clone(&ipv6.twins), Arc::clone(ipv6.plan.guards.get(device)?)))),
            sources: rulebook.sources_of(device),
            second_mac: rulebook.second_macs.get(device).copied(),
            is_cut_off: closes && guard.is_isolated() && !plan.audits,
            knows_macs: rulebook.given.macs.is_some(),
            passes_multicast: rulebook.passes_multicast,
        };
        (device.clone(), input)
    });
    let mut table = Table {
        parts: parts.update(inputs, |device, input, shared| part(device, input, shared)),
        counters: vec![forged.clone()],
        only_reports: plan.audits,
        ..Table::default()
    };
    add_refusals(&mut table, if plan.audits { ACCEPT } else { DROP }, forged);
    add_members(
        &mut table,
        &Version::Ipv4,
        &rulebook.members,
        rules_for_groups(plan),
    );
    let given = rulebook.given.sets();
    add_given(&mut table, &Version::Ipv4, &given);
    if rulebook.given.macs.is_some() {
        table.sets.insert(MACS.to_owned(), Set::shared_macs(given.macs));
    }
    let mut of_unchecked_hosts = rulebook
        .ipv6
        .as_ref()
        .and_then(|rules| ipv6::add_shared(&mut table, rules, rulebook));
    for side in SIDES {
        table
            .sets
            .insert(side.to_owned(), Set::device_jumps([].into_iter()));
    }
    table.sets.insert(GUARDED.to_owned(), Set::devices(&[]));
    let has_usual_names = plan.guards.keys().all(|name| name.starts_with(HOST_END_PREFIX));
    let sent = (INPUT_DEVICE, "from");
    let received = (OUTPUT_DEVICE, "to");
    // Frames to 01:80:c2:00:00:0x pass only the hook `input`, and the bridge learns their source.
    for (hook, (device, map)) in [
        (Hook::Prerouting, sent),
        (Hook::Input, sent),
        (Hook::Postrouting, received),
    ] {
        let spare_others = has_usual_names.then(|| vec![device.does_not_start_with(HOST_END_PREFIX), ACCEPT]);
        let is_container = || device.starts_with(HOST_END_PREFIX);
        let rules = vec![
            vec![device.selects_chain(map)],
            // An interface that is being attached has no guard yet. The map cannot tell: when a table is replaced, the
            // kernel empties its maps before it unhooks its chains. It leaves sets alone.
            vec![is_container(), device.is_not_in(GUARDED), goto(FLOODED)],
            // The guard may have come since the first rule.
            vec![is_container(), device.selects_chain(map)],
        ];
        table = table.with_paired_chain(
            hook,
            PRIORITY,
            of_unchecked_hosts
                .take()
                .into_iter()
                .flatten()
                .chain(spare_others)
                .collect(),
            rules,
        );
    }
    table
}

/// Returns the chains of a port, and the elements that lead to them
fn part(device: &str, input: &PortInput, parts: &mut SharedParts) -> Table {
    let mut table = Table::default();
    let guard = &input.guard;
    let mut groups_of = |version: &Version, guard: &Guard| {
        let allows = guard.ingress.as_ref()?;
        Some(add_groups(
            &mut table,
            parts,
            version,
            allows,
            input.passes_multicast,
        ))
    };
    let port = Port {
        device,
        macs: [guard.mac].into_iter().chain(input.second_mac).collect(),
        addresses: &guard.addresses,
        is_isolated: guard.is_isolated(),
        is_foreign: input.sources == Sources::Foreign,
        knows_macs: input.knows_macs,
        groups: groups_of(&Version::Ipv4, guard),
        ipv6: input.ipv6.as_ref().map(|(twins, guard)| Ipv6Port {
            prefix: twins.prefix(),
            groups: groups_of(&Version::Ipv6(Arc::clone(twins)), guard),
        }),
        always: match input.sources == Sources::Any {
            true => Some(ACCEPT),
            false => input.is_cut_off.then_some(DROP),
        },
    };
    parts.add(&mut table, &digest(&port), |part| port.add_to(part));
    table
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
fn add_given(table: &mut Table, version: &Version, addresses: &GivenSets) {
    let [given, isolated] = [GIVEN, ISOLATED].map(|stem| version.name(stem));
    let source = version.ip().source();
    let destination = version.ip().destination();
    let of_arp = (*version == Version::Ipv4)
        .then(|| vec![ARP_SENDER_ADDRESS.is_in(GIVEN), refuse(Refusal::ArpAddress)]);
    let rules = of_arp.into_iter().chain([
        vec![source.is_in(&isolated), refuse(Refusal::SourceAddress)],
        vec![destination.is_in(&isolated), refuse(Refusal::SourceAddress)],
        vec![
            source.is_in(&given),
            destination.is_not_in(&given),
            refuse(Refusal::SourceAddress),
        ],
        vec![ACCEPT],
    ]);
    table
        .chains
        .insert(version.name("foreign"), Chain::regular(rules.collect()));
    table.sets.insert(given, version.set(&addresses.addresses));
    table.sets.insert(isolated, version.set(&addresses.isolated));
}

fn refuse(refusal: Refusal) -> Statement {
    goto(refusal.name())
}

fn rules_for_groups(plan: &Plan) -> impl Iterator<Item = &Allow> {
    plan.guards
        .values()
        .flat_map(|guard| guard.ingress.iter().flatten())
        .filter(|allow| allow.concerns_groups())
}

/// Adds the chain for [`policy::Guard::hears_group`], and returns its name
fn add_groups(
    table: &mut Table,
    parts: &mut SharedParts,
    version: &Version,
    allows: &[Allow],
    passes_multicast: bool,
) -> String {
    let mut allows: Vec<Allow> = allows
        .iter()
        .filter(|allow| allow.concerns_groups())
        .cloned()
        .collect();
    for ports in allows.iter_mut().filter_map(|allow| allow.ports.as_mut()) {
        ports.retain(|range| range.protocol == PortProtocol::Udp);
    }

    let name = format!("groups-{}", shape(version, &allows, passes_multicast));
    parts.add(table, &name, |part| {
        let ip = version.ip();
        let is_multicast = || vec![ip.destination().is_inside(ip.multicast()), ACCEPT];
        let mut rules = Vec::from_iter(passes_multicast.then(is_multicast));
        for allow in allows {
            let mut then = Vec::from_iter(
                allow
                    .has_blocks()
                    .then(|| ip.source().is_in(&version.name(GIVEN))),
            );
            then.push(ACCEPT);
            rules.extend(allowing(
                part,
                &[allow],
                (version, Direction::Ingress, View::Headers),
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
    macs: Vec<Mac>,
    addresses: &'a [Ipv4Addr],
    is_isolated: bool,
    /// It may use foreign sources
    is_foreign: bool,
    /// The table has the set of all MAC addresses
    knows_macs: bool,
    /// The chain for the multicast that it receives, unless it gets all
    groups: Option<String>,
    ipv6: Option<Ipv6Port>,
    /// The verdict on all its frames, if it is exempt or cut off
    always: Option<Statement>,
}

impl Port<'_> {
    fn add_to(&self, table: &mut Table) {
        table.sets.insert(GUARDED.to_owned(), Set::device(self.device));
        for (side, rules) in SIDES.into_iter().zip([self.sent(), self.received()]) {
            let rules = self.always.clone().map_or(rules, |verdict| vec![vec![verdict]]);
            let chain = format!("{side}-{}", self.device);
            table.chains.insert(chain.clone(), Chain::regular(rules));
            let element = Set::device_jumps([(self.device, chain)].into_iter());
            table.sets.insert(side.to_owned(), element);
        }
    }

    /// Returns a rule for the frames in which a field has a MAC address that the container must not use
    fn unless_its_mac(&self, field: Field<Mac>, then: Statement) -> Rule {
        let mut rule = Vec::from_iter(self.macs.iter().map(|mac| field.is_not(mac)));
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
        rules.extend(self.ipv6.iter().flat_map(|ipv6| ipv6.sent(self)));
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
        // Most frames end at the first rule.
        let is_its_own = |address: IpAddr| {
            let has_address = Ip::of(address).destination().is(&address);
            self.macs
                .iter()
                .map(move |mac| vec![DESTINATION_MAC.is(mac), has_address.clone(), ACCEPT])
        };
        let derived = self.ipv6.iter().flat_map(|ipv6| ipv6.addresses(self));
        let addresses = Vec::from_iter(self.addresses.iter().copied().map(IpAddr::V4).chain(derived));
        let mut rules = Vec::from_iter(addresses.iter().copied().flat_map(is_its_own));
        let is_flooded = self.unless_its_mac(DESTINATION_MAC, goto(FLOODED));
        rules.push([vec![is_unicast()], is_flooded].concat());
        for address in addresses.iter().filter(|_address| self.is_foreign) {
            rules.push(vec![
                is_unicast(),
                Ip::of(*address).destination().is(address),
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
        rules.extend(self.ipv6.iter().flat_map(|ipv6| ipv6.received(self)));
        rules.push(vec![self.unless_isolated(Refusal::ReceivedOther)]);
        rules
    }

    fn unless_isolated(&self, refusal: Refusal) -> Statement {
        if self.is_isolated { refuse(refusal) } else { ACCEPT }
    }
}
