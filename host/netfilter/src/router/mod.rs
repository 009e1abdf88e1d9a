//! The table of a host that advertises or uses routes. A standby has it too, so a failover writes no rule.

mod counters;
pub mod replies;

pub use endpoints::wanted::{PublishedPorts, RouteRules, ServedRoute};
use model::IfName;

pub use self::counters::traffic;
use crate::tables::rule::{self, DROP, End, Ip, OUTPUT_DEVICE, RETURN, Statement};
use crate::tables::{Chain, ChainKind, Hook, Purpose, Set, Table, TableError, Tables};

/// Before the masquerading of weaved, Docker and kube-proxy
const BEFORE_SRCNAT: i32 = 99;
const AFTER_SRCNAT: i32 = 110;
const AFTER_DSTNAT: i32 = -90;

/// The stem of the sets with the subnets of containers
const CONTAINERS: &str = "containers";

/// Returns true if the kernel has the table, perhaps of an earlier run
pub fn exists(tables: &Tables) -> bool {
    tables.exists(Purpose::Routes)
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
    for ip in Ip::ALL {
        let subnets = Set::networks(ip, &rules.subnets);
        table.sets.insert(ip.set_name(CONTAINERS), subnets);
    }
    replies::add_for_pods(&mut table, &rules.published, device);
    counters::add(&mut table, rules, device);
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
        let set = clients_set(number);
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

/// Returns the name of the set with the clients of the route at a position
fn clients_set(position: usize) -> String {
    format!("clients-{position}")
}
