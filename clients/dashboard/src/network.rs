//! Hosts, containers and paths, in the form of the page.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use api::{Attachment, Connection, NameEntry, NetworkIndex, PathReason, Peer, PeerStatus};
use model::{PathKind, PeerName};
use serde::Serialize;

use crate::history::Sample;

/// Time for which a lost host stays on the page
const KEPT: Duration = Duration::from_secs(15 * 60);

/// Minimum age of a status before another request
const REFRESH: Duration = Duration::from_secs(2);

/// Additional age for each peer: a large network answers 20 requests per second
const REFRESH_PER_PEER: Duration = Duration::from_millis(50);

/// Maximum age of a list of containers while their number stays the same
const LISTED: Duration = Duration::from_secs(30);

/// Hosts of the network
#[derive(Debug, Default)]
pub(crate) struct Network {
    own: Option<PeerName>,
    hosts: BTreeMap<PeerName, Known>,
    pub(crate) index: NetworkIndex,
}

#[derive(Debug)]
struct Known {
    peer: Peer,
    names: Vec<(String, Ipv4Addr)>,
    /// Latest status, with the time of the answer
    status: Option<(PeerStatus, Instant)>,
    error: Option<String>,
    /// Version of the peer's record, and time, at the latest request for its status
    asked: Option<(u64, Instant)>,
    is_asked: bool,
    /// Sent and received bytes per second, by neighbor
    rates: BTreeMap<PeerName, u64>,
    /// Addresses at which its neighbors reach it, or last reached it
    addresses: BTreeSet<IpAddr>,
    /// Latest list of its containers
    listing: Option<Listing>,
    found_at: Instant,
    lost_at: Option<Instant>,
    replaces: Option<PeerName>,
}

#[derive(Debug)]
struct Listing {
    containers: Vec<Attachment>,
    /// Number of containers in the status of that time
    count: Option<usize>,
    at: Instant,
}

/// A host on the page
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Host {
    id: PeerName,
    name: String,
    /// This host
    own: bool,
    /// The host left the network, or is unreachable
    lost: bool,
    /// Name of the host before it lost its state
    replaces: Option<PeerName>,
    addresses: BTreeSet<IpAddr>,
    version: Option<String>,
    /// Number of containers, with and without a DNS name
    containers: Option<usize>,
    /// DNS names of containers, with their addresses
    names: Vec<(String, Ipv4Addr)>,
    /// Addresses of containers, each with a DNS name or the id of its container; absent until the host has answered
    attached: Option<Vec<(String, Ipv4Addr)>>,
    /// The IPv6 addresses of these containers, in the same way
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ipv6: Vec<(String, IpAddr)>,
    /// Names of the networks that the addresses of its containers are on
    networks: BTreeMap<Ipv4Addr, Vec<String>>,
    problems: Vec<String>,
    /// Reason for a missing or old status
    error: Option<String>,
    paths: Vec<Path>,
    /// Causes for the peers to which it has traffic, but no direct path
    relayed: BTreeMap<PeerName, String>,
}

/// Path to a neighbor
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Path {
    to: PeerName,
    kind: Kind,
    /// Reason for the absence of a path, or of a better one
    reason: Option<String>,
    /// The path is the sleeve although both hosts allow fastdp
    fallback: bool,
    /// The path was made on demand
    on_demand: bool,
    mtu: Option<u16>,
    rtt_us: Option<u64>,
    bytes_per_s: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Fastdp,
    Sleeve,
    /// The kind is not reported
    Unknown,
    /// The host has no path to this neighbor
    Absent,
}

impl Network {
    /// Updates the peers of the network, and the status of this host
    pub(crate) fn update(&mut self, own: PeerStatus, peers: Vec<Peer>, names: Vec<NameEntry>, now: Instant) {
        let mut names_of: BTreeMap<PeerName, Vec<(String, Ipv4Addr)>> = BTreeMap::new();
        for entry in api::without_default_hostnames(&names) {
            let names = names_of.entry(entry.peer.name).or_default();
            names.push((entry.name, entry.address));
        }
        let mut addresses: BTreeMap<PeerName, BTreeSet<IpAddr>> = BTreeMap::new();
        for end in peers.iter().flat_map(|peer| &peer.connections) {
            addresses
                .entry(end.peer.name)
                .or_default()
                .insert(end.address.ip().to_canonical());
        }
        for known in self.hosts.values_mut() {
            known.lost_at.get_or_insert(now);
        }
        for peer in peers {
            let names = names_of.remove(&peer.name).unwrap_or_default();
            let known = self
                .hosts
                .entry(peer.name)
                .or_insert_with(|| Known::new(peer.clone(), now));
            if let Some(addresses) = addresses.remove(&peer.name) {
                known.addresses = addresses;
            }
            (known.peer, known.names, known.lost_at) = (peer, names, None);
        }
        self.hosts.retain(|_name, known| {
            known
                .lost_at
                .is_none_or(|lost_at| now.saturating_duration_since(lost_at) < KEPT)
        });
        self.remove_replaced();
        let name = own.peer.name;
        self.own = Some(name);
        if let Some(known) = self.hosts.get_mut(&name) {
            known.asked = Some((known.peer.version, now));
            known.answered(Ok(own), now);
        }
    }

    /// Removes lost hosts that are back under another name, as after the loss of their state
    fn remove_replaced(&mut self) {
        let lost = self.hosts.iter().filter(|(_name, known)| known.lost_at.is_some());
        let replaced: Vec<(PeerName, PeerName)> = lost
            .filter_map(|(former, lost)| {
                let (name, _known) = self.hosts.iter().find(|(_name, known)| known.succeeds(lost))?;
                Some((*former, *name))
            })
            .collect();
        for (former, name) in replaced {
            self.hosts.remove(&former);
            self.hosts
                .entry(name)
                .and_modify(|known| known.replaces = Some(former));
        }
    }

    /// Returns the number of containers that a host, by default this one, had at a recent list of them
    pub(crate) fn listed(&self, peer: Option<PeerName>, now: Instant) -> Option<usize> {
        let listing = self.hosts.get(&peer.or(self.own)?)?.listing.as_ref()?;
        listing
            .count
            .filter(|_| now.saturating_duration_since(listing.at) < LISTED)
    }

    /// Records the containers of a peer, if it has listed them
    pub(crate) fn list(&mut self, peer: PeerName, containers: Option<Vec<Attachment>>, now: Instant) {
        if let Some((known, containers)) = self.hosts.get_mut(&peer).zip(containers) {
            known.listing = Some(Listing {
                containers,
                count: known.status.as_ref().and_then(|(status, _at)| status.containers),
                at: now,
            });
        }
    }

    /// Returns up to `limit` peers whose status is outdated, those with a changed record first; the caller asks them
    pub(crate) fn take_outdated(&mut self, limit: usize, now: Instant) -> Vec<PeerName> {
        let count = u32::try_from(self.hosts.len()).unwrap_or(u32::MAX);
        let refresh = REFRESH.max(REFRESH_PER_PEER.saturating_mul(count));
        let mut outdated: Vec<_> = self
            .hosts
            .iter()
            .filter(|(name, known)| Some(**name) != self.own && !known.is_asked && known.lost_at.is_none())
            .filter_map(|(name, known)| match known.asked {
                None => Some((None, *name)),
                Some((version, _at)) if version != known.peer.version => Some((None, *name)),
                Some((_version, at)) => {
                    (now.saturating_duration_since(at) >= refresh).then_some((Some(at), *name))
                }
            })
            .collect();
        outdated.sort_unstable();
        outdated.truncate(limit);
        let names = outdated.into_iter().map(|(_at, name)| name);
        names
            .inspect(|name| {
                if let Some(known) = self.hosts.get_mut(name) {
                    known.asked = Some((known.peer.version, now));
                    known.is_asked = true;
                }
            })
            .collect()
    }

    /// Records the status of a peer, or the reason for which there is none
    pub(crate) fn answered(&mut self, peer: PeerName, status: Result<PeerStatus, String>, now: Instant) {
        if let Some(known) = self.hosts.get_mut(&peer) {
            known.answered(status, now);
        }
    }

    /// Returns all hosts
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (PeerName, Host)> {
        let own = self.own;
        self.hosts
            .iter()
            .map(move |(name, known)| (*name, known.host(&self.index, own == Some(*name))))
    }

    /// Returns a sample of each reported connection
    pub(crate) fn samples(&self) -> BTreeMap<(PeerName, PeerName), Sample> {
        let mut samples = BTreeMap::new();
        let is_current =
            |known: &Known| known.lost_at.is_none() && known.status.is_some() && known.error.is_none();
        for (name, known) in self.hosts.iter().filter(|(_name, known)| is_current(known)) {
            for path in known.paths() {
                let sample = Sample {
                    rtt_us: path.rtt_us.and_then(|rtt| u32::try_from(rtt).ok()),
                    bytes_per_s: known.rates.get(&path.to).copied(),
                };
                samples.insert((*name, path.to), sample);
            }
        }
        samples
    }
}

impl Known {
    const fn new(peer: Peer, now: Instant) -> Self {
        Self {
            peer,
            names: Vec::new(),
            status: None,
            error: None,
            asked: None,
            is_asked: false,
            rates: BTreeMap::new(),
            addresses: BTreeSet::new(),
            listing: None,
            found_at: now,
            lost_at: None,
            replaces: None,
        }
    }

    /// Returns true if this host has the nickname and an address of a lost one, and appeared after its last answer
    fn succeeds(&self, lost: &Self) -> bool {
        self.lost_at.is_none()
            && self.peer.nickname == lost.peer.nickname
            && !self.addresses.is_disjoint(&lost.addresses)
            && lost
                .status
                .as_ref()
                .is_none_or(|(_status, at)| *at < self.found_at)
    }

    fn ipv6(&self) -> Vec<(String, IpAddr)> {
        let containers = self.listing.iter().flat_map(|listing| &listing.containers);
        let named = containers.flat_map(|container| {
            let addresses = container.addresses.iter().filter(|address| address.is_ipv6());
            let name = container
                .names
                .first()
                .map_or_else(|| container.title(), String::as_str);
            addresses.map(move |address| (name.to_owned(), address.ip()))
        });
        named.collect()
    }

    fn attached(&self) -> Option<Vec<(String, Ipv4Addr)>> {
        let names: BTreeMap<_, _> = self
            .names
            .iter()
            .rev()
            .map(|(name, address)| (*address, name))
            .collect();
        let mut attached = Vec::new();
        for container in &self.listing.as_ref()?.containers {
            for address in api::ipv4_addresses(&container.addresses) {
                let id = || container.title().to_owned();
                attached.push((names.get(&address).map_or_else(id, ToString::to_string), address));
            }
        }
        Some(attached)
    }

    fn networks(&self, index: &NetworkIndex) -> BTreeMap<Ipv4Addr, Vec<String>> {
        let containers = self.listing.iter().flat_map(|listing| &listing.containers);
        containers
            .flat_map(|container| api::ipv4_networks(&container.addresses))
            .map(|address| (address.ip(), index.of_interface(address)))
            .collect()
    }

    fn answered(&mut self, status: Result<PeerStatus, String>, now: Instant) {
        self.is_asked = false;
        let status = match status {
            Ok(status) => status,
            Err(error) => {
                self.error = Some(error);
                return;
            }
        };
        self.error = None;
        if let Some((before, at)) = &self.status {
            let seconds = now.saturating_duration_since(*at).as_secs_f64();
            self.rates = rates(&before.connections, &status.connections, seconds);
        }
        self.status = Some((status, now));
    }

    fn host(&self, index: &NetworkIndex, own: bool) -> Host {
        let status = self.status.as_ref().map(|(status, _at)| status);
        let version = status.and_then(|status| status.version.as_ref());
        let lost = Host {
            id: self.peer.name,
            name: self.peer.nickname.to_string(),
            own,
            lost: true,
            replaces: self.replaces,
            addresses: self.addresses.clone(),
            version: version.or(self.peer.software.as_ref()).cloned(),
            containers: None,
            names: Vec::new(),
            attached: None,
            ipv6: Vec::new(),
            networks: BTreeMap::new(),
            problems: Vec::new(),
            error: None,
            paths: Vec::new(),
            relayed: BTreeMap::new(),
        };
        if self.lost_at.is_some() {
            return lost;
        }
        let problems = status.iter().flat_map(|status| &status.problems);
        let relayed = status.iter().flat_map(|status| &status.relayed);
        Host {
            lost: false,
            containers: status.and_then(|status| status.containers),
            names: self.names.clone(),
            attached: self.attached(),
            ipv6: self.ipv6(),
            networks: self.networks(index),
            problems: problems
                .map(|problem| format!("{}: {}", problem.subject, problem.message))
                .collect(),
            error: self.error.clone(),
            paths: self.paths(),
            relayed: relayed.map(|(peer, cause)| (*peer, cause.to_string())).collect(),
            ..lost
        }
    }

    /// Returns the paths by the peer's status, or by its record if that is more recent
    fn paths(&self) -> Vec<Path> {
        let established = self.peer.connections.iter().filter(|end| end.established);
        let mut by_record: BTreeMap<PeerName, Path> = established
            .map(|end| (end.peer.name, Path::new(end.peer.name, Kind::Unknown)))
            .collect();
        let Some((status, _at)) = &self.status else {
            return by_record.into_values().collect();
        };
        let is_recent = self
            .asked
            .is_some_and(|(version, _at)| version == self.peer.version)
            && !self.is_asked
            && self.error.is_none();
        let reported = status.connections.iter().filter_map(|connection| {
            let mut path = Path::of(connection)?;
            path.bytes_per_s = self.rates.get(&path.to).copied().unwrap_or_default();
            Some(path)
        });
        if is_recent {
            return reported.collect();
        }
        for path in reported {
            match by_record.get_mut(&path.to) {
                Some(known) if path.kind != Kind::Absent => *known = path,
                Some(_connected_since) => {}
                // No record lists it.
                None if path.on_demand && self.error.is_none() => drop(by_record.insert(path.to, path)),
                None => drop(by_record.insert(path.to, Path::new(path.to, Kind::Absent))),
            }
        }
        by_record.into_values().collect()
    }
}

impl Path {
    const fn new(to: PeerName, kind: Kind) -> Self {
        Self {
            to,
            kind,
            reason: None,
            fallback: false,
            on_demand: false,
            mtu: None,
            rtt_us: None,
            bytes_per_s: 0,
        }
    }

    /// Returns the path of a connection; none if the peer is not known yet
    fn of(connection: &Connection) -> Option<Self> {
        let to = connection.peer.as_ref()?.name;
        let kind = match connection.path {
            Some(PathKind::Fastdp) => Kind::Fastdp,
            Some(PathKind::Sleeve) => Kind::Sleeve,
            None => Kind::Absent,
        };
        Some(Self {
            reason: connection.reason.clone().or_else(|| connection.error.clone()),
            fallback: kind == Kind::Sleeve && connection.reason_id.is_some_and(PathReason::is_fallback),
            on_demand: connection.on_demand,
            mtu: connection.mtu,
            rtt_us: connection.rtt_us,
            ..Self::new(to, kind)
        })
    }
}

/// Returns the bytes per second in both directions, by neighbor
fn rates(before: &[Connection], after: &[Connection], seconds: f64) -> BTreeMap<PeerName, u64> {
    let totals = |connections: &[Connection]| -> BTreeMap<PeerName, u64> {
        let totals = connections
            .iter()
            .filter_map(|connection| Some((connection.peer.as_ref()?.name, connection.traffic.bytes())));
        totals.collect()
    };
    let (before, after) = (totals(before), totals(after));
    let rates = after.into_iter().filter_map(|(peer, after)| {
        // A counter begins again after a restart.
        let bytes = after.checked_sub(*before.get(&peer)?)?;
        Some((peer, (bytes as f64 / seconds.max(0.1)) as u64))
    });
    rates.collect()
}

#[cfg(test)]
mod tests;
