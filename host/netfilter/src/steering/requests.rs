//! The table that turns the broadcast of a request into a frame to the holder of its target, or to the owner's host.
//!
//! A bridge passes nothing from one tunnel to another, so an owner cannot flood a request for an address that it lacks.
//! Instead, a request that is repeated without a reply stays a broadcast. That also heals any outdated entry.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use model::{HOST_END_PREFIX, IfName, Mac, MacBlock, SLEEVE_DEVICE, TUNNEL_PREFIX};
use overlay::steering::{ALL_NODES, SOLICITED_NODES};
use policy::ICMPV6;
use policy::discovery::NEIGHBOR_SOLICITATION;

use super::{BridgeSteering, PRIORITY};
use crate::tables::rule::{
    ACCEPT, ARP_OPERATION, ARP_SENDER_ADDRESS, ARP_TARGET_ADDRESS, DESTINATION_MAC, DROP, ETHER_TYPE, Field,
    ICMPV6_TYPE, INPUT_DEVICE, Ip, OUTPUT_DEVICE, PROTOCOL, RETURN, Rule, Statement, TARGET, goto, jump,
};
use crate::tables::{Chain, ChainKind, Hook, Set, Table};

const ARP: u16 = libc::ETH_P_ARP as u16;

/// Time within which a request counts as repeated; Linux repeats one after a second
const REPETITION: Duration = Duration::from_millis(2500);

/// The same for ARP, where a reply ends it, so that it can cover slower senders
const ARP_REPETITION: Duration = Duration::from_secs(60);

/// Time within which it counts as the same one, since the host's own pass the rules once for each port
const SAME_REQUEST: Duration = Duration::from_millis(300);

/// Maximum number of remembered requests; further ones are flooded
const MAX_RECENT: u32 = 65_536;

/// The bits of an address that its solicited-node group has
const SOLICITED_BITS: u32 = 0xff_ffff;

/// The requests of one IP version
struct Requests {
    ip: Ip,
    /// The tests that such a request passes
    tests: Rule,
    sender: Field<IpAddr>,
    /// For IPv6 the solicited-node group, since `nft` before 1.0.9 has no name for the target
    target: Field<IpAddr>,
    /// The lowest and the highest IPv4 address that these targets can stand for
    window: (Ipv4Addr, Ipv4Addr),
}

pub(super) fn table(steering: &BridgeSteering<'_>) -> Table {
    let kinds = Vec::from_iter(
        [Requests::of_arp()]
            .into_iter()
            .chain(Requests::of_ipv6(steering)),
    );
    let lease = format!("lease-{}", steering.renewal);
    let of_holders = steering.ports.holders.values().map(|(port, mac)| (port, *mac));
    let of_owners = steering
        .tunnels
        .iter()
        .map(|(host, tunnel)| (tunnel, MacBlock::of(*host).steering_address()));
    let mut table = Table::default()
        .with_set(
            &lease,
            Set::expiring_types(&[ARP, libc::ETH_P_IPV6 as u16], steering.lease),
        )
        .with_set("exits", Set::devices_with_macs(of_holders.chain(of_owners)))
        .with_chain(
            ChainKind::Filter,
            Hook::Prerouting,
            PRIORITY,
            by_device(INPUT_DEVICE, "of-container", "of-peer"),
        )
        .with_chain(
            ChainKind::Filter,
            Hook::Output,
            PRIORITY,
            by_device(OUTPUT_DEVICE, "of-host", "of-host"),
        );
    let (holders, owners): (Vec<_>, Vec<_>) =
        kinds.iter().map(|kind| kind.add_to(&mut table, steering)).unzip();
    let look_up = |lookups: &[Statement], then: Statement| {
        Vec::from_iter(lookups.iter().map(|lookup| vec![lookup.clone(), then.clone()]))
    };
    let to_holder = |then| [vec![vec![jump("unless-first")]], look_up(&holders, then)].concat();
    let chains = [
        ("unless-first", unless_first(&kinds, &lease)),
        (
            "of-container",
            [to_holder(ACCEPT), look_up(&owners, ACCEPT)].concat(),
        ),
        (
            "of-peer",
            [
                restore_group(MacBlock::of(steering.name).steering_address()),
                to_holder(ACCEPT),
            ]
            .concat(),
        ),
        // The bridge has already copied a request of the host to all ports, so all copies but one are dropped.
        (
            "of-host",
            [to_holder(goto("to-port")), look_up(&owners, goto("to-owner"))].concat(),
        ),
        (
            "to-owner",
            vec![
                vec![OUTPUT_DEVICE.starts_with(SLEEVE_DEVICE), ACCEPT],
                vec![goto("to-port")],
            ],
        ),
        (
            "to-port",
            vec![
                vec![OUTPUT_DEVICE.with_other_is_in(DESTINATION_MAC, "exits"), ACCEPT],
                vec![DROP],
            ],
        ),
    ];
    table
        .chains
        .extend(chains.map(|(name, rules)| (name.to_owned(), Chain::regular(rules))));
    table
}

/// Returns the rules of a hook, which sees the frames of all bridges; those of connections end at the first two
fn by_device(device: Field<IfName>, for_containers: &str, for_peers: &str) -> Vec<Rule> {
    vec![
        vec![ETHER_TYPE.is(&(libc::ETH_P_IP as u16)), ACCEPT],
        vec![PROTOCOL.is_not(&ICMPV6), ACCEPT],
        vec![device.starts_with(HOST_END_PREFIX), goto(for_containers)],
        vec![device.starts_with(TUNNEL_PREFIX), goto(for_peers)],
        vec![device.starts_with(SLEEVE_DEVICE), goto(for_peers)],
    ]
}

/// Returns the rules that accept all frames but a first request, for which they return
fn unless_first(kinds: &[Requests], lease: &str) -> Vec<Rule> {
    let is_answered = ARP_TARGET_ADDRESS.with_other_forget_in(ARP_SENDER_ADDRESS, "asked4");
    let mut rules = vec![
        vec![ETHER_TYPE.is_not_in(lease), ACCEPT],
        vec![ARP_OPERATION.is(&libc::ARPOP_REPLY), is_answered, ACCEPT],
    ];
    rules.extend(
        kinds
            .iter()
            .map(|kind| [kind.tests.clone(), vec![goto(&kind.ip.set_name("first"))]].concat()),
    );
    rules.push(vec![ACCEPT]);
    rules
}

/// Returns the rules that give a steered request a group address again, for the case that no holder is known
fn restore_group(steering_address: Mac) -> Vec<Rule> {
    let is_steered = DESTINATION_MAC.is(&steering_address);
    let restore = |kind, group| {
        vec![
            is_steered.clone(),
            kind,
            Statement::SetDestination(group),
            Statement::TreatAsBroadcast,
        ]
    };
    vec![
        restore(ETHER_TYPE.is(&ARP), Mac::BROADCAST),
        restore(ICMPV6_TYPE.is(&NEIGHBOR_SOLICITATION), ALL_NODES),
    ]
}

impl Requests {
    fn of_arp() -> Self {
        Self {
            ip: Ip::V4,
            tests: vec![
                DESTINATION_MAC.is(&Mac::BROADCAST),
                ARP_OPERATION.is(&libc::ARPOP_REQUEST),
                // A probe for a duplicate address has no sender.
                ARP_SENDER_ADDRESS.is_not(&Ipv4Addr::UNSPECIFIED.into()),
                // No rule can compare two fields. But after this, gratuitous ARP looks like a repetition.
                ARP_SENDER_ADDRESS.with_other_record_in(ARP_SENDER_ADDRESS, "asked4"),
            ],
            sender: ARP_SENDER_ADDRESS,
            target: ARP_TARGET_ADDRESS,
            window: (Ipv4Addr::UNSPECIFIED, Ipv4Addr::BROADCAST),
        }
    }

    /// Covers the addresses that begin like the widest span, and so like the range
    fn of_ipv6(steering: &BridgeSteering<'_>) -> Option<Self> {
        let prefix = steering.ports.prefix?;
        let widest = steering
            .hosts
            .owners
            .iter()
            .max_by_key(|span| span.last.to_bits() - span.first.to_bits());
        let inside = widest
            .map(|span| &span.first)
            .or_else(|| steering.ports.holders.keys().next())?
            .to_bits();
        let first = Ipv4Addr::from_bits(inside & !SOLICITED_BITS);
        let last = Ipv4Addr::from_bits(inside | SOLICITED_BITS);
        Some(Self {
            ip: Ip::V6,
            tests: vec![
                Ip::V6.destination().is_inside(Ip::V6.multicast()),
                Ip::V6.source().is_not(&Ipv6Addr::UNSPECIFIED.into()),
                ICMPV6_TYPE.is(&NEIGHBOR_SOLICITATION),
                TARGET.is_between(&prefix.address(first).into(), &prefix.address(last).into()),
            ],
            sender: Ip::V6.source(),
            target: Ip::V6.destination(),
            window: (first, last),
        })
    }

    /// Adds its sets and its chain; returns the lookups of the holder and of the owner
    fn add_to(&self, table: &mut Table, steering: &BridgeSteering<'_>) -> (Statement, Statement) {
        let Self {
            ip,
            sender,
            target,
            window: (lowest, highest),
            ..
        } = *self;
        let key = |address: Ipv4Addr| {
            let group = Ipv6Addr::from_bits(SOLICITED_NODES | u128::from(address.to_bits() & SOLICITED_BITS));
            ip.either(IpAddr::V4(address), IpAddr::V6(group))
        };
        let holders = steering
            .ports
            .holders
            .range(lowest..=highest)
            .map(|(address, (_port, mac))| (key(*address), *mac));
        let spans = steering
            .hosts
            .owners
            .iter()
            .filter(|span| lowest <= span.first && span.last <= highest);
        let owners = spans.map(|span| {
            (
                key(span.first),
                key(span.last),
                MacBlock::of(span.host).steering_address(),
            )
        });
        let [asked, fresh] = ip.either(["asked4", "fresh4"], ["asked6", "fresh6"]);
        let holders = table.add_map(&ip.set_name("holders"), Set::macs_by_address(ip, holders));
        let owners = table.add_map(&ip.set_name("owners"), Set::macs_by_range(ip, owners));
        table.sets.extend([
            (
                asked.to_owned(),
                Set::recent_pairs(ip, MAX_RECENT, ip.either(ARP_REPETITION, REPETITION)),
            ),
            (fresh.to_owned(), Set::recent_pairs(ip, MAX_RECENT, SAME_REQUEST)),
        ]);
        let record_in = |set| sender.with_other_record_in(target, set);
        let rules = vec![
            vec![sender.with_other_is_in(target, fresh), RETURN],
            vec![sender.with_other_is_in(target, asked), ACCEPT],
            vec![record_in(asked), record_in(fresh), RETURN],
            vec![ACCEPT],
        ];
        table.chains.insert(ip.set_name("first"), Chain::regular(rules));
        (
            target.selects_destination(&holders),
            target.selects_destination(&owners),
        )
    }
}
