//! `weavectl network ls` and `inspect`.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

use api::{ListedNetwork, NetworkOnHost};
use ipnetwork::Ipv4Network;
use serde::Serialize;

use super::{ContainerRow, Containers, Table};
use crate::exit::clean;
use crate::print::Format;

/// Number of hosts that a row of the list names
const NAMED_HOSTS: usize = 4;

/// A network with its containers
#[derive(Debug, Serialize)]
pub(crate) struct NetworkView {
    #[serde(flatten)]
    pub(crate) network: ListedNetwork,
    /// Its subnets on all hosts
    pub(crate) subnets: Vec<Ipv4Network>,
    pub(crate) containers: Vec<ContainerRow>,
}

impl NetworkView {
    fn state(&self) -> &'static str {
        if !self.network.conflicts.is_empty() {
            "conflict"
        } else if self.network.hosts.iter().all(|host| host.removed) {
            "removed"
        } else if self.network.shortage.is_some() {
            "no-address"
        } else {
            "ok"
        }
    }

    fn hosts(&self) -> String {
        let present = self.network.hosts.iter().filter(|host| !host.removed);
        let names: BTreeSet<String> = present.map(|host| clean(host.host.nickname.as_str())).collect();
        match names.len() {
            ..=NAMED_HOSTS => joined(&names),
            count => format!("{count} hosts"),
        }
    }
}

/// Prints a row for each network, and then their shortages and conflicts
pub(crate) struct Networks<'a>(pub(crate) &'a [NetworkView]);

impl Display for Networks<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new(["NETWORK", "SUBNETS", "STATE", "CONTAINERS", "HOSTS"]);
        for view in self.0 {
            table.row([
                clean(&view.network.name),
                joined(&view.subnets),
                view.state().to_owned(),
                view.containers.len().to_string(),
                view.hosts(),
            ]);
        }
        write!(f, "{table}")?;
        for NetworkView { network, .. } in self.0 {
            if let Some(reason) = &network.shortage {
                writeln!(
                    f,
                    "{} has no address for this host: {}",
                    clean(&network.name),
                    clean(reason)
                )?;
            }
        }
        let mut conflicts = self.0.iter().flat_map(|view| &view.network.conflicts);
        conflicts.try_for_each(|conflict| writeln!(f, "{}", clean(conflict)))
    }
}

/// Prints one network, its settings on each host, and its containers
pub(crate) struct NetworkDetails<'a>(pub(crate) &'a NetworkView);

impl Display for NetworkDetails<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(view) = self;
        writeln!(f, "{}", Networks(std::slice::from_ref(view)))?;
        let mut table = Table::new(["HOST", "RUNTIME", "STATE", "SUBNETS", "OPTIONS"]);
        for host in &view.network.hosts {
            let state = match (host.removed, host.reachable) {
                (true, _) => "removed",
                (false, true) => "ok",
                (false, false) => "unreachable",
            };
            table.row([
                clean(host.host.nickname.as_str()),
                host.runtime.to_string(),
                state.to_owned(),
                joined(&host.network.subnets),
                options(host),
            ]);
        }
        write!(f, "{table}")?;
        if !view.containers.is_empty() {
            write!(f, "\n{}", Containers(&view.containers, true, Format::Text))?;
        }
        Ok(())
    }
}

fn options(host: &NetworkOnHost) -> String {
    let network = &host.network;
    let options = [
        (network.internal == Some(true)).then(|| "internal".to_owned()),
        network.encrypted.then(|| "encrypted".to_owned()),
        network.mtu.map(|mtu| format!("mtu={mtu}")),
        (!network.ranges.is_empty()).then(|| format!("ip-range={}", joined(&network.ranges))),
        (!network.reserved.is_empty()).then(|| format!("reserved={}", joined(&network.reserved))),
    ];
    Vec::from_iter(options.into_iter().flatten()).join(" ")
}

pub(super) fn joined(items: impl IntoIterator<Item = impl Display>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(",")
}
