//! The policy as a table of nftables, whose sets hold all that changes with devices, addresses and neighbors.

use model::IfName;
use nftables::expr::{NamedExpression, SetItem};
use nftables::stmt::{JumpTarget, Operator};
use nftables::types::{NfChainType, NfHook};
use nix::net::if_::if_nametoindex;

use super::policy::{self, Clause, Device, Each, HostState, Traffic, Verdict};
use super::ports::{DOMAIN_PORT, Ports};
use super::{TunnelGuard, TunnelSources};
use crate::tables::rule::{
    self, ACCEPT, DROP, Expression, IIF, IIFNAME, Ip, OIF, OIFNAME, Rule, Statement, compare, concat, ct,
    dport, field, is, is_not, number, set, text,
};
use crate::tables::{Chain, Set, Table};

/// Priority before the rules of others, which may accept packets that this table drops
const PRIORITY: i32 = -10;
/// Chain for packets to the ports of weaved
const PORTS_CHAIN: &str = "ports";
/// Set with the input and output devices of packets that stay on their device
const SAME_DEVICE: &str = "same-device";

/// Returns the table
pub(super) fn of(
    host: &HostState<'_>,
    ports: Ports,
    is_bridge: bool,
    tunnels: Option<(&TunnelGuard, &TunnelSources)>,
) -> Table {
    let mut table = Table::default();
    let mut input = Vec::new();
    let mut unproved = Vec::new();
    if let Some((guard, sources)) = tunnels {
        let (from_neighbors, others) = guard.add_to(&mut table, ports.vxlan, sources);
        // First, because these are most packets. Containers could send from the address of a neighbor.
        let devices: Vec<IfName> = host.container_side.devices().cloned().collect();
        let named = is_not(IIFNAME, set(policy::CONTAINER_DEVICES));
        let outside: Rule = unnamed(&devices)
            .map(|index| is_not(IIF, index))
            .chain([named])
            .collect();
        input.extend(from_neighbors.map(|[port, lookup]| [&[port][..], &outside, &[lookup]].concat()));
        unproved.push(others);
    }
    // Other packets to this host meet only these tests of the port.
    let jump = Statement::Jump(JumpTarget {
        target: PORTS_CHAIN.into(),
    });
    input.extend(
        traffic(Traffic::HostPorts, ports)
            .into_iter()
            .map(|port| [port, vec![jump.clone()]].concat()),
    );
    let mut rules = |clause| rules(&mut table, clause, ports);
    let [by_device, by_address @ ..] = policy::input_clauses(host).map(|Clause(each, rule)| {
        let traffic = Traffic::All;
        rules(Clause(each, policy::Rule { traffic, ..rule }))
    });
    let to_ports = [by_device, unproved, by_address.concat()].concat();
    let forward = policy::forward_clauses(host, is_bridge)
        .into_iter()
        .flat_map(rules);
    let forward: Vec<Rule> = forward.collect();
    table
        .chains
        .insert(PORTS_CHAIN.to_owned(), Chain::regular(to_ports));
    table
        .with_chain(NfChainType::Filter, NfHook::Input, PRIORITY, input)
        .with_chain(NfChainType::Filter, NfHook::Forward, PRIORITY, forward)
}

/// Returns the rules of a clause, and adds its sets to the table
fn rules(table: &mut Table, Clause(each, rule): Clause, ports: Ports) -> Vec<Rule> {
    let devices = [(IIFNAME, &rule.ingress), (OIFNAME, &rule.egress)];
    let devices = devices.into_iter().filter_map(|(key, device)| match device {
        Device::Any => None,
        Device::Is(name) => Some(is(key, rule::device(name))),
        Device::Not(name) => Some(is_not(key, rule::device(name))),
    });
    let verdict = match rule.verdict {
        // The verdict ends only this table; a later one may still drop the packet.
        Verdict::Accept | Verdict::Pass => ACCEPT,
        Verdict::Drop => DROP,
    };
    let (devices, verdict): (Rule, Rule) = (devices.collect(), vec![verdict]);
    let mut rules = Vec::new();
    for member in members(table, each) {
        for traffic in traffic(rule.traffic, ports) {
            // The lookup comes last, because it costs most.
            rules.push([&devices[..], &traffic, &member, &verdict].concat());
        }
    }
    rules
}

/// Returns the alternative conditions for the members of a clause, and adds their sets to the table
fn members(table: &mut Table, each: Each) -> Vec<Rule> {
    let mut add = |name: &str, members| {
        table.sets.insert(name.to_owned(), members);
        set(name)
    };
    match each {
        Each::Once => vec![vec![]],
        Each::Ingress(name, devices) => {
            let named = vec![is(IIFNAME, add(name, Set::devices(&devices)))];
            let others = unnamed(&devices).map(|index| vec![is(IIF, index)]);
            others.chain([named]).collect()
        }
        Each::Leaving(name, devices) => {
            let named = vec![
                is(IIFNAME, add(name, Set::devices(&devices))),
                is_not(
                    concat([IIFNAME, OIFNAME]),
                    add(SAME_DEVICE, Set::device_pairs(&devices)),
                ),
            ];
            let others = unnamed(&devices).map(|index| vec![is(IIF, index.clone()), is_not(OIF, index)]);
            others.chain([named]).collect()
        }
        Each::From(name, networks) => Ip::ALL
            .map(|ip| {
                vec![is(
                    ip.saddr(),
                    add(&ip.set_name(name), Set::networks(ip, &networks)),
                )]
            })
            .into(),
        Each::To(name, addresses) => Ip::ALL
            .map(|ip| {
                vec![is(
                    ip.daddr(),
                    add(&ip.set_name(name), Set::addresses(ip, &addresses)),
                )]
            })
            .into(),
    }
}

/// Returns the indexes of the devices that no set of names can hold; a new index is a new container side
fn unnamed(devices: &[IfName]) -> impl Iterator<Item = Expression> {
    let devices = devices.iter().filter(|device| !rule::has_name(device));
    devices.filter_map(|device| if_nametoindex(device.as_str()).ok().map(number))
}

/// Returns the alternative conditions for a kind of traffic
fn traffic(traffic: Traffic, ports: Ports) -> Vec<Rule> {
    match traffic {
        Traffic::All => vec![vec![]],
        Traffic::Replies => {
            let states = Expression::List(vec![text("established"), text("related")]);
            vec![vec![compare(ct("state"), Operator::IN, states)]]
        }
        Traffic::Translated => vec![vec![rule::is_translated()]],
        Traffic::Dns => vec![vec![dport("tcp", DOMAIN_PORT)], vec![dport("udp", DOMAIN_PORT)]],
        Traffic::Ports | Traffic::HostPorts => {
            let tcp = ports
                .tcp(traffic)
                .into_iter()
                .map(|port| vec![dport("tcp", port)]);
            let both = [ports.control, ports.vxlan].map(|port| SetItem::Element(number(port)));
            let udp = is(
                field("udp", "dport"),
                Expression::Named(NamedExpression::Set(both.into())),
            );
            tcp.chain([vec![udp]]).collect()
        }
    }
}

#[cfg(test)]
mod tests;
