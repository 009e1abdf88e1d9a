//! Entries for TCP connections whose start conntrack has not seen.

use std::io;
use std::net::SocketAddr;

use netlink_packet_core::{NLA_F_NESTED, NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL};
use nix::errno::Errno;

use super::gaps::{ignore_window, is_established, is_plain};
use super::{
    CT_DELETE, CT_NEW, CTA_PROTOINFO, CTA_PROTOINFO_TCP, CTA_PROTOINFO_TCP_FLAGS, CTA_PROTOINFO_TCP_STATE,
    CTA_STATUS, CTA_TIMEOUT, CTA_TUPLE_ORIG, CTA_TUPLE_REPLY, Connection, IP_CT_TCP_FLAG_BE_LIBERAL,
    IPS_SEEN_REPLY, TCP_CONNTRACK_ESTABLISHED, Transport, find, setting,
};
use crate::messages::attribute;
use crate::netfilter::socket::{Nfnetlink, encode};

/// Seconds for which an entry lasts if the host has no setting for that
const DEFAULT_TIMEOUT: u32 = 5 * 24 * 3600;

/// The table of the calling thread's network namespace; its methods block
#[derive(Debug)]
pub struct OldConnections {
    ipv4: Nfnetlink,
    ipv6: Nfnetlink,
}

impl OldConnections {
    /// Opens the table
    pub fn open() -> io::Result<Self> {
        Ok(Self {
            ipv4: Nfnetlink::open(libc::NFPROTO_IPV4 as u8)?,
            ipv6: Nfnetlink::open(libc::NFPROTO_IPV6 as u8)?,
        })
    }

    const fn socket_for(&self, end: SocketAddr) -> &Nfnetlink {
        if end.is_ipv4() { &self.ipv4 } else { &self.ipv6 }
    }

    /// Removes an entry that has the server as its client; returns true if the connection has a right entry
    ///
    /// A right one may have missed some segments, so conntrack stops checking its window.
    pub fn correct(&self, client: SocketAddr, server: SocketAddr) -> io::Result<bool> {
        let (forward, backward) = (tcp(client, server), tcp(server, client));
        // With NAT, each end knows only one of the two tuples.
        for connection in [forward, backward] {
            let tuple = original(&connection);
            let Some(entry) = find(self.socket_for(client), &tuple)? else {
                continue;
            };
            let first = attribute(&entry, CTA_TUPLE_ORIG).and_then(|first| connection.with_ends_of(first));
            if first == Some(backward) {
                self.socket_for(client)
                    .ask(CT_DELETE, NLM_F_ACK, &tuple, |_none| {})?;
                return Ok(false);
            }
            if is_plain(&entry) && is_established(&entry) {
                ignore_window(self.socket_for(client), &connection)?;
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns the client of a connection whose segments arrive with these addresses, if there is an entry
    ///
    /// NAT in this namespace changes only the other tuple.
    pub fn client_of(&self, remote: SocketAddr, local: SocketAddr) -> io::Result<Option<SocketAddr>> {
        let arriving = tcp(remote, local);
        let entry = find(self.socket_for(remote), &original(&arriving))?;
        let first = entry.and_then(|entry| arriving.with_ends_of(attribute(&entry, CTA_TUPLE_ORIG)?));
        Ok(first.map(|first| if first == arriving { remote } else { local }))
    }

    /// Adds the entry of an established connection, unless there is one
    pub fn add(&self, client: SocketAddr, server: SocketAddr, mark: u32) -> io::Result<()> {
        let seconds = match setting("netfilter/nf_conntrack_tcp_timeout_established") {
            0 => DEFAULT_TIMEOUT,
            seconds => seconds,
        };
        self.add_for(seconds, client, server, mark)
    }

    /// The same for an entry that ends after some seconds without a segment
    pub fn add_for(&self, seconds: u32, client: SocketAddr, server: SocketAddr, mark: u32) -> io::Result<()> {
        let liberal = [IP_CT_TCP_FLAG_BE_LIBERAL; 2];
        let mut state = CTA_PROTOINFO_TCP_FLAGS
            .map(|kind| encode(kind, &liberal))
            .concat();
        state.extend(encode(CTA_PROTOINFO_TCP_STATE, &[TCP_CONNTRACK_ESTABLISHED]));
        let attributes = [
            original(&tcp(client, server)),
            encode(CTA_TUPLE_REPLY | NLA_F_NESTED, &tcp(server, client).tuple()),
            encode(CTA_STATUS, &(IPS_SEEN_REPLY | IPS_CONFIRMED).to_be_bytes()),
            encode(CTA_TIMEOUT, &seconds.to_be_bytes()),
            encode(CTA_MARK, &mark.to_be_bytes()),
            encode(
                CTA_PROTOINFO | NLA_F_NESTED,
                &encode(CTA_PROTOINFO_TCP | NLA_F_NESTED, &state),
            ),
        ];
        let flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL;
        match self
            .socket_for(client)
            .ask(CT_NEW, flags, &attributes.concat(), |_none| {})
        {
            Err(error) if error.raw_os_error() == Some(Errno::EEXIST as i32) => Ok(()),
            added => added,
        }
    }
}

const fn tcp(source: SocketAddr, destination: SocketAddr) -> Connection {
    Connection {
        transport: Transport::Tcp,
        source,
        destination,
    }
}

fn original(connection: &Connection) -> Vec<u8> {
    encode(CTA_TUPLE_ORIG | NLA_F_NESTED, &connection.tuple())
}

// linux/netfilter/nfnetlink_conntrack.h and nf_conntrack_common.h
const CTA_MARK: u16 = 8;
const IPS_CONFIRMED: u32 = 0x08;
