//! Connections in a record.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use model::PeerName;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::records::MAX_PEERS;

/// Connection of a peer to a neighbor
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// Neighbor's address of the TCP connection
    pub address: SocketAddr,
    /// The writer of the record dialed
    pub outbound: bool,
    /// A data path is up (or the neighbor is held, and its path was up)
    pub established: bool,
    /// The weaved of the neighbor has ended, or is just back: it is a relay only if there is no other
    pub stopped: bool,
}

/// Connections of a peer by the names of its neighbors, in ascending order
///
/// A full mesh of a thousand peers has a million connections, so each takes only 26 bytes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Links(Box<[Packed]>);

/// Connection in the least memory
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Packed {
    name: PeerName,
    /// IPv4 addresses take the first four bytes
    ip: [u8; 16],
    port: u16,
    flags: u8,
}

const IPV6: u8 = 1;
const OUTBOUND: u8 = 2;
const ESTABLISHED: u8 = 4;
const STOPPED: u8 = 8;

impl Links {
    /// Returns the number of connections
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if there are no connections
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the connection to a neighbor
    pub fn get(&self, name: PeerName) -> Option<Link> {
        let at = self.0.binary_search_by_key(&name, |packed| packed.name).ok()?;
        self.0.get(at).map(Packed::link)
    }

    /// Returns the number of connections over IPv6
    pub(crate) fn ipv6_count(&self) -> usize {
        self.0.iter().filter(|packed| packed.flags & IPV6 != 0).count()
    }

    /// Returns true if there is a connection to this peer
    pub fn contains(&self, name: PeerName) -> bool {
        self.0.binary_search_by_key(&name, |packed| packed.name).is_ok()
    }

    /// Returns the names of all neighbors
    pub fn names(&self) -> impl DoubleEndedIterator<Item = PeerName> + ExactSizeIterator {
        self.0.iter().map(|packed| packed.name)
    }

    /// Returns true if all neighbors are also in `others`
    pub fn are_within(&self, others: &Self) -> bool {
        let mut others = others.0.iter().map(|packed| packed.name);
        self.len() <= others.len() && self.names().all(|name| others.any(|other| other == name))
    }

    /// Returns all connections with the names of the neighbors
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (PeerName, Link)> + ExactSizeIterator {
        self.0.iter().map(|packed| (packed.name, packed.link()))
    }
}

#[cfg(test)]
impl Links {
    /// Changes the connection to a neighbor, or removes it
    pub(crate) fn change(&mut self, name: PeerName, change: impl Fn(Link) -> Option<Link>) {
        let kept = self.iter().filter_map(|(other, link)| {
            let link = if other == name { change(link) } else { Some(link) };
            Some((other, link?))
        });
        *self = kept.collect();
    }
}

impl Packed {
    fn new(name: PeerName, link: Link) -> Self {
        let mut ip = [0; 16];
        let mut flags = 0;
        match link.address.ip() {
            IpAddr::V4(address) => ip[..4].copy_from_slice(&address.octets()),
            IpAddr::V6(address) => {
                ip = address.octets();
                flags |= IPV6;
            }
        }
        for (flag, is_set) in [
            (OUTBOUND, link.outbound),
            (ESTABLISHED, link.established),
            (STOPPED, link.stopped),
        ] {
            flags |= if is_set { flag } else { 0 };
        }
        let port = link.address.port();
        Self {
            name,
            ip,
            port,
            flags,
        }
    }

    fn link(&self) -> Link {
        let [a, b, c, d, ..] = self.ip;
        let ip = if self.flags & IPV6 == 0 {
            IpAddr::from([a, b, c, d])
        } else {
            IpAddr::from(self.ip)
        };
        Link {
            address: SocketAddr::new(ip, self.port),
            outbound: self.flags & OUTBOUND != 0,
            established: self.flags & ESTABLISHED != 0,
            stopped: self.flags & STOPPED != 0,
        }
    }
}

/// Collects connections in any order; of several to one neighbor, the last counts
impl FromIterator<(PeerName, Link)> for Links {
    fn from_iter<I: IntoIterator<Item = (PeerName, Link)>>(links: I) -> Self {
        let links = links.into_iter().map(|(name, link)| Packed::new(name, link));
        let mut links: Vec<Packed> = links.collect();
        if !links.is_sorted_by(|one, next| one.name < next.name) {
            links.reverse();
            links.sort_by_key(|packed| packed.name);
            links.dedup_by_key(|packed| packed.name);
        }
        Self(links.into())
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for Links {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Links {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Map;

        impl<'de> Visitor<'de> for Map {
            type Value = Links;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map from names to connections, in ascending order")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Links, A::Error> {
                let expected = map.size_hint().unwrap_or(0).min(MAX_PEERS);
                let mut links: Vec<Packed> = Vec::with_capacity(expected);
                while let Some((name, link)) = map.next_entry()? {
                    if links.last().is_some_and(|last| last.name >= name) {
                        return Err(A::Error::custom("the names are not in ascending order"));
                    }
                    links.push(Packed::new(name, link));
                }
                Ok(Links(links.into()))
            }
        }

        deserializer.deserialize_map(Map)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use replica::encoding;

    use super::*;
    use crate::records::tests::name;

    fn link(address: &str, flags: [bool; 3]) -> Link {
        let [outbound, established, stopped] = flags;
        Link {
            address: address.parse().unwrap(),
            outbound,
            established,
            stopped,
        }
    }

    fn all() -> Vec<(PeerName, Link)> {
        vec![
            (name(3), link("192.0.2.1:6783", [true, false, false])),
            (name(1), link("[2001:db8::1]:1", [false, true, false])),
            (name(2), link("10.0.0.1:65535", [false, false, true])),
        ]
    }

    #[test]
    fn returns_what_was_collected() {
        let links: Links = all().into_iter().collect();
        assert!(links.names().eq([name(1), name(2), name(3)]));
        for (peer, link) in all() {
            assert_eq!(links.get(peer), Some(link));
        }
        assert!(!links.contains(name(4)));
        assert_eq!(size_of::<Packed>(), 26);
    }

    #[test]
    fn notices_a_lost_neighbor() {
        let links = |of: &[u16]| -> Links {
            let link = link("192.0.2.1:6783", [true; 3]);
            of.iter().map(|n| (name(*n), link)).collect()
        };
        assert!(links(&[]).are_within(&links(&[])) && links(&[1, 3]).are_within(&links(&[1, 2, 3])));
        for (before, after) in [(&[1, 2][..], &[1][..]), (&[1, 2], &[1, 3, 4]), (&[4], &[1, 2, 3])] {
            assert!(!links(before).are_within(&links(after)));
        }
    }

    #[test]
    fn of_several_connections_to_a_neighbor_the_last_counts() {
        let last = link("192.0.2.9:1", [true; 3]);
        let links: Links = all().into_iter().chain([(name(1), last)]).collect();
        assert_eq!((links.len(), links.get(name(1))), (3, Some(last)));
    }

    #[test]
    fn is_encoded_as_a_map() {
        let links: Links = all().into_iter().collect();
        let map: BTreeMap<PeerName, Link> = all().into_iter().collect();
        let bytes = encoding::encode(&links);
        assert_eq!(bytes, encoding::encode(&map));
        assert_eq!(encoding::parse::<Links>(&bytes), Some(links));
    }

    #[test]
    fn refuses_names_that_are_not_in_order() {
        for names in [[1, 1], [2, 1]] {
            let link = link("192.0.2.1:6783", [true; 3]);
            let bytes = encoding::encode(&names.map(|n| (name(n), link)).to_vec());
            assert_eq!(encoding::parse::<Links>(&bytes), None);
        }
    }
}
