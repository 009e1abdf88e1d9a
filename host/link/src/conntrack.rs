//! The connections that the host tracks.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;

use rtnetlink::packet_core::{NLA_F_NESTED, NLM_F_ACK, NLM_F_DUMP};

use crate::messages::attribute;
use crate::nfnetlink::{Nfnetlink, encode};

/// Removes the entries for UDP from or to these addresses, in the calling thread's network namespace
///
/// It blocks for one pass over the table. Such an entry has no end: each datagram of a client renews it.
pub fn forget_datagrams(addresses: &BTreeSet<Ipv4Addr>) -> io::Result<()> {
    let socket = Nfnetlink::open(libc::NFPROTO_IPV4 as u8)?;
    let mut requests = Vec::new();
    socket.ask(CT_GET, NLM_F_DUMP, &[], |entry| {
        requests.extend(removal(entry, addresses))
    })?;
    let remove = |request: &Vec<u8>| socket.ask(CT_DELETE, NLM_F_ACK, request, |_none| {});
    requests.iter().try_for_each(remove)
}

/// Returns the attributes that name this entry, if it is to be removed; without any, the kernel would remove all
fn removal(entry: &[u8], addresses: &BTreeSet<Ipv4Addr>) -> Option<Vec<u8>> {
    let (original, reply) = (
        attribute(entry, CTA_TUPLE_ORIG)?,
        attribute(entry, CTA_TUPLE_REPLY)?,
    );
    let protocol = attribute(attribute(original, CTA_TUPLE_PROTO)?, CTA_PROTO_NUM)?;
    let source = |tuple| <[u8; 4]>::try_from(attribute(attribute(tuple, CTA_TUPLE_IP)?, CTA_IP_V4_SRC)?).ok();
    let mut ends = [original, reply].into_iter().filter_map(source);
    // Other zones belong to other programs.
    let is_stale = protocol == [libc::IPPROTO_UDP as u8]
        && attribute(entry, CTA_ZONE).is_none()
        && ends.any(|end| addresses.contains(&end.into()));
    is_stale.then(|| encode(CTA_TUPLE_ORIG | NLA_F_NESTED, original))
}

// linux/netfilter/nfnetlink_conntrack.h; a type of message begins with its subsystem
const CT_GET: u16 = 1 << 8 | 1;
const CT_DELETE: u16 = 1 << 8 | 2;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_ZONE: u16 = 18;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_PROTO_NUM: u16 = 1;
