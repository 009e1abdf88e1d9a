//! Policies of the kernel's IPsec framework (xfrm) that admit UDP datagrams to a port only from some addresses.
//!
//! They transform nothing. The kernel checks them before a VXLAN device gets a datagram, and they outlast both this
//! process and a flush of the packet filter. They have the lowest precedence, so real IPsec policies decide first.
//! Interface: include/uapi/linux/xfrm.h.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_XFRM;

/// Policy for incoming UDP datagrams; its methods block, and act in the calling thread's namespace
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourcePolicy {
    /// Destination port
    pub port: u16,
    /// Address to admit; the unspecified address blocks all others of its IP version
    pub source: IpAddr,
}

impl SourcePolicy {
    /// Returns the existing policies, without those of other programs
    pub fn list() -> io::Result<BTreeSet<Self>> {
        let mut found = BTreeSet::new();
        request(XFRM_MSG_GETPOLICY, NLM_F_DUMP, &[], |reply| {
            found.extend(Self::decode(reply))
        })?;
        Ok(found)
    }

    /// Adds the policy; returns false if it exists
    pub fn add(self) -> io::Result<bool> {
        let blocks = self.source.is_unspecified();
        let mut info = self.selector();
        // No limits of the lifetime
        info.resize(PRIORITY_AT, 0);
        info.extend((ADMIT_PRIORITY + u32::from(blocks)).to_ne_bytes());
        info.extend(ANY_INDEX);
        info.extend([XFRM_POLICY_IN, blocks.into()]);
        info.resize(INFO_LEN, 0);
        change(XFRM_MSG_NEWPOLICY, &info, io::ErrorKind::AlreadyExists)
    }

    /// Removes the policy; returns false if it does not exist
    pub fn remove(self) -> io::Result<bool> {
        let id = [&self.selector()[..], &ANY_INDEX, &[XFRM_POLICY_IN, 0, 0, 0]].concat();
        change(XFRM_MSG_DELPOLICY, &id, io::ErrorKind::NotFound)
    }

    /// Returns a `struct xfrm_selector`
    fn selector(self) -> Vec<u8> {
        let (family, bits, source) = match self.source {
            IpAddr::V4(ip) => (libc::AF_INET, 32, u128::from(ip.to_bits()) << 96),
            IpAddr::V6(ip) => (libc::AF_INET6, 128, ip.to_bits()),
        };
        let prefix = if self.source.is_unspecified() { 0 } else { bits };
        let mut selector = [0, source].map(u128::to_be_bytes).concat();
        // Destination port and source port, each with a mask
        selector.extend([self.port, u16::MAX, 0, 0].map(u16::to_be_bytes).concat());
        selector.extend((family as u16).to_ne_bytes());
        selector.extend([0, prefix, libc::IPPROTO_UDP as u8]);
        selector.resize(USER_AT, 0);
        selector.extend(USER);
        selector
    }

    fn decode(info: &[u8]) -> Option<Self> {
        let (source, rest) = info.get(SOURCE_AT..)?.split_first_chunk::<16>()?;
        let port = u16::from_be_bytes(*rest.first_chunk()?);
        let candidates = [IpAddr::from(*source.first_chunk::<4>()?), IpAddr::from(*source)];
        let mut candidates = candidates.into_iter().map(|source| Self { port, source });
        candidates.find(|policy| info.starts_with(&policy.selector()))
    }
}

/// Returns false after the error `unchanged`
fn change(kind: u16, body: &[u8], unchanged: io::ErrorKind) -> io::Result<bool> {
    match request(kind, NLM_F_ACK, body, |_none| {}) {
        Err(error) if error.kind() == unchanged => Ok(false),
        result => result.map(|()| true),
    }
}

fn request(kind: u16, flags: u16, body: &[u8], mut reply: impl FnMut(&[u8])) -> io::Result<()> {
    let socket = Socket::new(NETLINK_XFRM)?;
    let mut bytes = [&[0; size_of::<libc::nlmsghdr>()], body].concat();
    let length = bytes.len() as u32;
    let mut header = NetlinkBuffer::new(&mut bytes);
    header.set_length(length);
    header.set_message_type(kind);
    header.set_flags(NLM_F_REQUEST | flags);
    socket.send(&bytes, 0)?;
    loop {
        let (datagram, _kernel) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            let message = NetlinkBuffer::new_checked(rest).map_err(io::Error::other)?;
            if matches!(message.message_type(), NLMSG_DONE | NLMSG_ERROR) {
                return match message.payload().first_chunk().copied().map(i32::from_ne_bytes) {
                    None | Some(0) => Ok(()),
                    Some(code) => Err(io::Error::from_raw_os_error(code.saturating_neg())),
                };
            }
            reply(message.payload());
            rest = rest
                .get((message.length() as usize).next_multiple_of(4)..)
                .unwrap_or_default();
        }
    }
}

const XFRM_MSG_NEWPOLICY: u16 = 0x13;
const XFRM_MSG_DELPOLICY: u16 = 0x14;
const XFRM_MSG_GETPOLICY: u16 = 0x15;
const XFRM_POLICY_IN: u8 = 0;
const ANY_INDEX: [u8; 4] = [0; 4];
/// Lower numbers decide first
const ADMIT_PRIORITY: u32 = 4_000_000_000;
/// The field `user` of a selector matches no packets but is part of a policy's identity: with it, these policies never
/// collide with those of other programs
const USER: [u8; 4] = *b"weav";

// Layout of struct xfrm_userpolicy_info
const SOURCE_AT: usize = 16;
const USER_AT: usize = 52;
const PRIORITY_AT: usize = 152;
const INFO_LEN: usize = 168;
