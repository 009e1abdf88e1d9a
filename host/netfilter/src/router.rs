//! The table of a host that advertises or uses routes. A standby has it too, so a failover writes no rule.

use std::collections::BTreeSet;

use api::RouteSpec;
use ipnetwork::IpNetwork;
use model::IfName;

use crate::tables::rule::{self, DROP, End, INPUT_DEVICE, Ip, OUTPUT_DEVICE, RETURN, Rule, Statement};
use crate::tables::{Chain, ChainKind, Hook, Purpose, Set, Table, TableError, Tables};

/// Before the masquerading of weaved, Docker and kube-proxy
const BEFORE_SRCNAT: i32 = 99;
const AFTER_SRCNAT: i32 = 110;
const AFTER_DSTNAT: i32 = -90;

/// All that the table is made from
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteRules {
    /// The routes of this host, of which the first one that covers a packet counts
    pub served: Vec<ServedRoute>,
    /// The routes that would capture the replies of this host's published ports
    pub published: Vec<PublishedPorts>,
    /// The subnets of containers, for these
    pub subnets: BTreeSet<IpNetwork>,
}

/// Clients inside the prefix of a route that call a published port; the replies have to leave by this host
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedPorts {
    /// The prefix
    pub clients: IpNetwork,
    /// This host routes pods, so it can lead their replies past the route by a mark
    pub are_pods: bool,
    /// The containers that have the route themselves, and so must see this host as their client
    pub containers: BTreeSet<IpNetwork>,
}

/// A route of this host
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServedRoute {
    /// Its settings
    pub spec: RouteSpec,
    /// Its source moves between the routers
    pub floats: bool,
    /// The addresses of the containers that may use it, in the IP version of the prefix
    pub clients: BTreeSet<IpNetwork>,
}

/// Writes these rules
pub async fn apply(rules: &RouteRules, tables: &Tables) -> Result<(), TableError> {
    let is_needed = !rules.served.is_empty() || !rules.published.is_empty();
    let table = is_needed.then(|| table(rules, tables.device()));
    tables.set_table(Purpose::Routes, table).await
}

fn table(rules: &RouteRules, device: &IfName) -> Table {
    let routes = &rules.served;
    let mut table = Table::default();
    let mut translations = Vec::new();
    let mut marks = Vec::new();
    for (number, ports) in rules.published.iter().enumerate() {
        let ip = Ip::of(ports.clients.ip());
        let inside = ip.set_name("containers");
        table
            .sets
            .insert(inside.clone(), Set::networks(ip, &rules.subnets));
        if ports.are_pods {
            marks.extend(marking_rules(ports.clients, &inside, device));
        }
        if !ports.containers.is_empty() {
            let servers = format!("published-{number}");
            table
                .sets
                .insert(servers.clone(), Set::networks(ip, &ports.containers));
            translations.push(vec![
                rule::is_translated(),
                ip.source().is_inside(ports.clients),
                ip.source().is_not_in(&inside),
                ip.destination().is_in(&servers),
                Statement::Masquerade { random_ports: false },
            ]);
        }
    }
    if !marks.is_empty() {
        table = table.with_chain(ChainKind::Filter, Hook::Prerouting, AFTER_DSTNAT, marks);
    }
    let mut guards = vec![
        vec![OUTPUT_DEVICE.is(device), RETURN],
        vec![rule::is_reply(), RETURN],
    ];
    let mut input = rule::accept_discovery();
    for (
        number,
        ServedRoute {
            spec,
            floats,
            clients,
        },
    ) in routes.iter().enumerate()
    {
        let ip = Ip::of(spec.prefix.ip());
        let set = format!("clients-{number}");
        table.sets.insert(set.clone(), Set::networks(ip, clients));
        let outward = |action| {
            vec![
                OUTPUT_DEVICE.is_not(device),
                ip.destination().is_inside(spec.prefix),
                ip.source().is_in(&set),
                action,
            ]
        };
        let keep = Statement::KeepAddress(End::Source, ip);
        if let Some(source) = spec.source {
            translations.push(outward(Statement::SetSource(source)));
            // NAT skips invalid packets, and connections that this host has tracked before it became the router.
            guards.push(outward(DROP));
            // After a failover, the server may send first. The reset of this host would end its connection.
            input.extend(floats.then(|| vec![ip.destination().is(&source), DROP]));
        } else if spec.masquerade {
            translations.push(outward(Statement::Masquerade { random_ports: false }));
        } else {
            translations.push(outward(keep.clone()));
            translations.push(vec![
                rule::is_not_translated(),
                ip.source().is_inside(spec.prefix),
                ip.destination().is_in(&set),
                keep,
            ]);
            guards.push(outward(RETURN));
        }
    }
    if routes.iter().any(|route| route.spec.source.is_some()) {
        let guard = Chain::base(ChainKind::Filter, Hook::Postrouting, AFTER_SRCNAT, guards);
        table.chains.insert("untranslated".to_owned(), guard);
        table = table.with_chain(ChainKind::Filter, Hook::Input, 0, input);
    }
    table.with_chain(ChainKind::Nat, Hook::Postrouting, BEFORE_SRCNAT, translations)
}

/// Marks the connections that clients of a prefix have opened to a published port or a Service of this host
fn marking_rules(clients: IpNetwork, inside: &str, device: &IfName) -> [Rule; 2] {
    let ip = Ip::of(clients.ip());
    let mark = Statement::SetMark(link::PolicyRule::DIRECT_MARK);
    [
        vec![
            rule::is_translated(),
            rule::is_reply(),
            ip.destination().is_inside(clients),
            ip.destination().is_not_in(inside),
            mark.clone(),
        ],
        // A strict rp_filter looks up the way back with the mark of the request, if src_valid_mark is set.
        vec![
            rule::is_translated(),
            INPUT_DEVICE.is_not(device),
            ip.source().is_inside(clients),
            mark,
        ],
    ]
}
