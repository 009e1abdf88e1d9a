//! Requests to netfilter over netlink.

use std::io;

use nix::errno::Errno;
use rtnetlink::packet_core::{NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;

use crate::messages::{HEADER, Messages};
use crate::rulesets::{DATAGRAM, NFGENMSG, NFNL_SUBSYS_NFTABLES};
use crate::socket_buffers::set_send_buffer;

// linux/netfilter/nfnetlink.h
const NFNL_MSG_BATCH_BEGIN: u16 = 16;
const NFNL_MSG_BATCH_END: u16 = 17;

/// A socket in the network namespace of the thread that has opened it
#[derive(Debug)]
pub(crate) struct Nfnetlink {
    socket: Socket,
    family: u8,
}

impl Nfnetlink {
    /// Opens a socket; `family` is one of the constants `NFPROTO_*`
    pub(crate) fn open(family: u8) -> io::Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER)?;
        // The kernel writes each reply during the call that sends the request or reads the previous part.
        socket.set_non_blocking(true)?;
        Ok(Self { socket, family })
    }

    /// Sends a request, and passes on the attributes of each reply; there is none if the subject does not exist
    pub(crate) fn ask(
        &self,
        kind: u16,
        flags: u16,
        attributes: &[u8],
        mut reply: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        self.socket
            .send(&request(kind, flags, (self.family, 0), attributes), 0)?;
        let mut datagram = Vec::with_capacity(DATAGRAM);
        loop {
            datagram.clear();
            self.socket.recv(&mut datagram, 0)?;
            for message in Messages::of(&datagram).map_while(Result::ok) {
                let Some((head, attributes)) = message.payload().split_first_chunk::<NFGENMSG>() else {
                    return Err(io::ErrorKind::InvalidData.into());
                };
                if ![NLMSG_DONE, NLMSG_ERROR].contains(&message.kind) {
                    reply(attributes);
                    continue;
                }
                return match i32::from_ne_bytes(*head).saturating_neg() {
                    code if code == 0 || code == Errno::ENOENT as i32 => Ok(()),
                    code => Err(io::Error::from_raw_os_error(code)),
                };
            }
        }
    }

    /// Sends requests to nftables as one transaction
    pub(crate) fn transact(&self, requests: &[u8]) -> io::Result<()> {
        if requests.is_empty() {
            return Ok(());
        }
        let edge = |kind| request(kind, 0, (0, NFNL_SUBSYS_NFTABLES), &[]);
        let batch = [&edge(NFNL_MSG_BATCH_BEGIN), requests, &edge(NFNL_MSG_BATCH_END)].concat();
        set_send_buffer(&self.socket, batch.len().max(DATAGRAM))?;
        self.socket.send(&batch, 0)?;
        // The only replies are errors. None may be left for the next transaction.
        let mut outcome = Ok(());
        let mut datagram = Vec::with_capacity(HEADER + 4);
        loop {
            datagram.clear();
            let error = match self.socket.recv(&mut datagram, 0) {
                Ok(_length) => match datagram.get(HEADER..).and_then(<[u8]>::first_chunk) {
                    Some(code) => io::Error::from_raw_os_error(i32::from_ne_bytes(*code).saturating_neg()),
                    None => io::ErrorKind::InvalidData.into(),
                },
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return outcome,
                Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => error,
                Err(error) => return Err(error),
            };
            outcome = outcome.and(Err(error));
        }
    }
}

/// Returns the bytes of a request about a family, and a resource such as a group
pub(crate) fn request(kind: u16, flags: u16, (family, resource): (u8, u16), attributes: &[u8]) -> Vec<u8> {
    let payload = [&[family, 0], &resource.to_be_bytes(), attributes].concat();
    let request = [
        &((HEADER + payload.len()) as u32).to_ne_bytes()[..],
        &kind.to_ne_bytes(),
        &(NLM_F_REQUEST | flags).to_ne_bytes(),
        // Sequence number and port
        &[0; 8],
        &payload,
    ];
    request.concat()
}

/// Returns the bytes of an attribute
pub(crate) fn encode(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = 4 + value.len();
    let mut bytes = [&(length as u16).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(length.next_multiple_of(4), 0);
    bytes
}
