//! The IPv6 prefix of each host, and the addresses whose holders there have the derived address too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Instant;

use api::PeerRef;
use model::{Ipv6Prefix, PeerName};
use replica::{HostLists, Identity, Keys, ListContent, Malformed, Replica};
use serde::{Deserialize, Serialize};

use crate::ControlPlane;

/// Maximum number of addresses in a list, which is that of a host's names
const MAX_ADDRESSES: usize = 16_384;

/// The prefixes that the network has, and the one that it would get
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ipv6Survey {
    /// The other reachable hosts, each with its prefix
    pub hosts: Vec<(PeerRef, Option<Ipv6Prefix>)>,
    /// A unique local prefix on which all hosts agree without a message
    pub drawn: Ipv6Prefix,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Ipv6List {
    prefix: Option<Ipv6Prefix>,
    addresses: BTreeSet<Ipv4Addr>,
}

impl ListContent for Ipv6List {
    const LABEL: &'static str = "ipv6";

    fn is_valid(&self) -> bool {
        self.addresses.len() <= MAX_ADDRESSES
    }
}

/// The lists of all reachable hosts
#[derive(Debug)]
pub(crate) struct Ipv6Hosts {
    lists: HostLists<Ipv6List>,
    /// For DNS, the addresses that have joined (1) or left (-1) a list with the prefix of this host
    changes: Option<Vec<(Ipv4Addr, i32)>>,
}

impl Ipv6Survey {
    /// Returns the prefix that most other hosts have
    pub fn common(&self) -> Option<Ipv6Prefix> {
        let mut counts = BTreeMap::<Ipv6Prefix, u64>::new();
        for prefix in self.hosts.iter().filter_map(|(_host, prefix)| *prefix) {
            model::bump(counts.entry(prefix).or_default());
        }
        counts
            .into_iter()
            .max_by_key(|(_prefix, hosts)| *hosts)
            .map(|(prefix, _hosts)| prefix)
    }
}

impl Ipv6Hosts {
    pub(crate) const fn new(name: PeerName, identity: Identity, epoch: u64) -> Self {
        Self {
            lists: HostLists::new(name, identity, epoch),
            changes: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    pub(crate) const fn take_sync_request(&mut self) -> bool {
        self.lists.take_sync_request()
    }

    pub(crate) fn set_reachable(&mut self, peers: &BTreeSet<PeerName>) {
        for lost in self.lists.set_reachable(peers) {
            self.note_change(&lost, None);
        }
    }

    fn prefix_of(&self, host: PeerName) -> Option<Ipv6Prefix> {
        self.lists.get(host)?.prefix
    }

    /// Notes the difference between a list and the present one of a host
    fn note_change(&mut self, former: &Ipv6List, host: Option<PeerName>) {
        let Some(prefix) = self.prefix_of(self.lists.name()) else {
            return;
        };
        let none = BTreeSet::new();
        // The containers of this host have no route to another prefix.
        let [former, present] = [Some(former), host.and_then(|host| self.lists.get(host))].map(|list| {
            list.filter(|list| list.prefix == Some(prefix))
                .map_or(&none, |list| &list.addresses)
        });
        let changes = self.changes.get_or_insert_default();
        changes.extend(former.difference(present).map(|address| (*address, -1)));
        changes.extend(present.difference(former).map(|address| (*address, 1)));
    }
}

impl Replica for Ipv6Hosts {
    fn take_changes(&mut self) -> Vec<Vec<u8>> {
        self.lists.take_changes()
    }

    fn summary(&self) -> Vec<u8> {
        self.lists.summary()
    }

    fn missing(&self, summary: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
        self.lists.missing(summary)
    }

    fn merge(
        &mut self,
        _neighbor: PeerName,
        part: &[u8],
        keys: &dyn Keys,
        _now: Instant,
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let merged = self.lists.merge(part, keys)?;
        Ok(merged.map(|(host, former)| {
            self.note_change(&former, Some(host));
            part.to_vec()
        }))
    }
}

impl ControlPlane {
    /// Sets the addresses of this host whose holders have the derived address too; the prefix stays for a run
    pub fn set_ipv6(&mut self, prefix: Ipv6Prefix, addresses: BTreeSet<Ipv4Addr>) {
        let most = if self.config.has_names { MAX_ADDRESSES } else { 0 };
        let hosts = &mut self.auxiliary.ipv6.state;
        let Some(former) = hosts.lists.publish(Ipv6List {
            prefix: Some(prefix),
            addresses: addresses.into_iter().take(most).collect(),
        }) else {
            return;
        };
        // The lists that came before this host had a prefix count from now on.
        let changed = match former.prefix {
            Some(_) => vec![self.config.name],
            None => hosts.lists.iter().map(|(host, _list)| host).collect(),
        };
        for host in changed {
            hosts.note_change(&former, Some(host));
        }
        self.pass_ipv6_to_names();
    }

    pub(crate) fn pass_ipv6_to_names(&mut self) {
        let hosts = &mut self.auxiliary.ipv6.state;
        if let Some(changes) = hosts.changes.take()
            && let Some(prefix) = hosts.prefix_of(self.config.name)
        {
            self.names.state.change_ipv6(prefix, changes);
        }
    }

    /// Returns the IPv6 prefixes of the other hosts
    pub fn ipv6_survey(&self) -> Ipv6Survey {
        let directory = self.directory();
        let others = || directory.reachable().filter(|host| *host != self.config.name);
        // The allocation has drawn its lineage once, from the time and random bits. Names of peers are random too.
        let lineage = self.ipam.as_ref().and_then(|ipam| ipam.state.lineage());
        let seed = lineage.unwrap_or_else(|| others().fold(self.config.name, Ord::min).mac().to_bits());
        Ipv6Survey {
            hosts: others()
                .map(|host| (directory.peer(host), self.auxiliary.ipv6.state.prefix_of(host)))
                .collect(),
            drawn: Ipv6Prefix::drawn_from(seed),
        }
    }
}
