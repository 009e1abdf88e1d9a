//! The types of the sets of ipset.

use std::io;

use netlink_packet_core::{NLA_F_NET_BYTEORDER, NLM_F_DUMP};

use super::socket::{Nfnetlink, encode};
use crate::messages::attribute;

// linux/netfilter/ipset/ip_set.h
const IPSET_CMD_LIST: u16 = 7;
const IPSET_ATTR_PROTOCOL: u16 = 1;
const IPSET_ATTR_TYPENAME: u16 = 3;
const IPSET_ATTR_FLAGS: u16 = 6;
const IPSET_PROTOCOL_MIN: u8 = 6;
const IPSET_FLAG_LIST_HEADER: u32 = 1 << 2;

/// Returns true if the calling thread's network namespace has a set of ports alone; it blocks, and loads the module
pub fn has_ipset_of_ports() -> io::Result<bool> {
    let only_headers = [
        encode(IPSET_ATTR_PROTOCOL, &[IPSET_PROTOCOL_MIN]),
        encode(
            IPSET_ATTR_FLAGS | NLA_F_NET_BYTEORDER,
            &IPSET_FLAG_LIST_HEADER.to_be_bytes(),
        ),
    ];
    let list = (libc::NFNL_SUBSYS_IPSET as u16) << 8 | IPSET_CMD_LIST;
    let mut is_found = false;
    Nfnetlink::open(libc::NFPROTO_IPV4 as u8)?.ask(list, NLM_F_DUMP, &only_headers.concat(), |set| {
        is_found |= attribute(set, IPSET_ATTR_TYPENAME) == Some(b"bitmap:port\0");
    })?;
    Ok(is_found)
}
