//! Blocking requests on an rtnetlink socket.
//!
//! Only the messages come from `rtnetlink`. Its connection ends for good after one failed system call, queues dumps
//! without a limit, and hides `NLM_F_DUMP_INTR`.

use std::io;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::time::TimeVal;
use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkHeader,
    NetlinkMessage, NetlinkPayload, NetlinkSerializable,
};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::LinkMessage;
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use rtnetlink::sys::{Socket, SocketAddr};

use crate::error::NetlinkError;
use crate::messages::{Message, Messages, Truncated};

/// Maximum length of a datagram: dumps have 32 KiB, and the alternative names of one device up to 64 KiB
pub(crate) const DATAGRAM: usize = 96 << 10;

/// Socket for one request at a time; a failed request does not affect the next one
#[derive(Debug)]
pub(crate) struct RequestSocket {
    socket: Socket,
    sequence: u32,
    buffer: Vec<u8>,
    checks: Checks,
    /// Replies to the last request may be left; the kernel starts no dump before the previous one was read
    is_unfinished: bool,
}

/// Validation of a request by the kernel
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checks {
    /// Most fields of a request for a dump are ignored
    Lenient,
    /// These fields select the entries, since Linux 4.20
    Strict,
}

impl RequestSocket {
    /// Opens a socket in the calling thread's network namespace
    pub(crate) fn open() -> io::Result<Self> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        // Other processes cannot send to a socket that is connected to the kernel.
        socket.connect(&SocketAddr::new(0, 0))?;
        setsockopt(&socket, sockopt::ReceiveTimeout, &REPLY_TIMEOUT)?;
        Ok(Self {
            socket,
            sequence: 0,
            buffer: Vec::with_capacity(DATAGRAM),
            checks: Checks::Lenient,
            is_unfinished: false,
        })
    }

    /// Sends a request that changes something, and waits for its acknowledgment
    pub(crate) fn change(&mut self, request: RouteNetlinkMessage, flags: u16) -> Result<(), NetlinkError> {
        self.send(request, NLM_F_ACK | flags, Checks::Lenient)?;
        self.receive(|_reply| {}).map(drop)
    }

    /// Requests a single object
    pub(crate) fn fetch(
        &mut self,
        request: RouteNetlinkMessage,
    ) -> Result<RouteNetlinkMessage, NetlinkError> {
        self.fetch_with(request, |reply| decode(reply.bytes))
    }

    /// Requests a single object, which `read` converts
    pub(crate) fn fetch_with<T>(
        &mut self,
        request: impl NetlinkSerializable,
        read: impl Fn(Message<'_>) -> Option<T>,
    ) -> Result<T, NetlinkError> {
        self.send(request, NLM_F_ACK, Checks::Lenient)?;
        let mut found = None;
        self.receive(|reply| found = read(reply))?;
        found.ok_or(NetlinkError::Unreadable)
    }

    /// Requests a device, if it exists
    pub(crate) fn link(&mut self, request: LinkMessage) -> Result<Option<LinkMessage>, NetlinkError> {
        match self.fetch(RouteNetlinkMessage::GetLink(request)) {
            Ok(RouteNetlinkMessage::NewLink(link)) => Ok(Some(link)),
            Ok(_) => Err(NetlinkError::Unreadable),
            Err(error) if error.is_absent() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the entries of a table that `keep` selects; repeats this after a pause if the table changed meanwhile
    ///
    /// Other entries take no memory. Decoding comes last, so that the table has less time to change.
    pub(crate) fn dump<K: Fn(Message<'_>) -> bool>(
        &mut self,
        request: RouteNetlinkMessage,
        checks: Checks,
        keep: K,
    ) -> Result<impl Iterator<Item = RouteNetlinkMessage> + use<K>, NetlinkError> {
        for pause in DUMP_PAUSES_MS {
            std::thread::sleep(Duration::from_millis(pause));
            self.send(request.clone(), NLM_F_DUMP, checks)?;
            let mut kept = Vec::new();
            let flags = self.receive(|entry| {
                if keep(entry) {
                    kept.push(entry.bytes.to_vec());
                }
            })?;
            if flags & NLM_F_DUMP_INTR == 0 {
                return Ok(kept.into_iter().filter_map(|entry| decode(&entry)));
            }
        }
        Err(NetlinkError::Unsettled)
    }

    fn send(
        &mut self,
        request: impl NetlinkSerializable,
        flags: u16,
        checks: Checks,
    ) -> Result<(), NetlinkError> {
        while self.is_unfinished {
            self.buffer.clear();
            self.is_unfinished = self.socket.recv(&mut self.buffer, libc::MSG_DONTWAIT).is_ok();
        }
        if std::mem::replace(&mut self.checks, checks) != checks {
            let _older_kernel = self.socket.set_netlink_get_strict_chk(checks == Checks::Strict);
        }
        self.sequence = self.sequence.wrapping_add(1);
        let mut message =
            NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(request));
        message.header.flags = NLM_F_REQUEST | flags;
        message.header.sequence_number = self.sequence;
        message.finalize();
        let mut bytes = vec![0; message.buffer_len()];
        message.serialize(&mut bytes);
        self.is_unfinished = true;
        self.socket.send(&bytes, 0).map(drop).map_err(NetlinkError::of_io)
    }

    /// Passes on the replies up to the acknowledgment or the end of the dump; returns the union of their flags
    fn receive(&mut self, mut each: impl FnMut(Message<'_>)) -> Result<u16, NetlinkError> {
        let mut flags = 0;
        loop {
            self.buffer.clear();
            match self.socket.recv(&mut self.buffer, 0) {
                Ok(_length) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(NetlinkError::TimedOut);
                }
                Err(error) => return Err(NetlinkError::of_io(error)),
            }
            for reply in Messages::of(&self.buffer) {
                let reply = reply.map_err(|Truncated| NetlinkError::Unreadable)?;
                if reply.sequence() != self.sequence {
                    continue;
                }
                flags |= reply.flags();
                if matches!(reply.kind, NLMSG_ERROR | NLMSG_DONE) {
                    self.is_unfinished = false;
                    let code = reply.payload().first_chunk().ok_or(NetlinkError::Unreadable)?;
                    return match i32::from_ne_bytes(*code) {
                        0.. => Ok(flags),
                        code => Err(NetlinkError::Kernel(Errno::from_raw(code.saturating_neg()))),
                    };
                }
                each(reply);
            }
        }
    }
}

/// Decodes a message with its header; `None` if it is invalid
pub(crate) fn decode(bytes: &[u8]) -> Option<RouteNetlinkMessage> {
    match NetlinkMessage::deserialize(bytes).map(|message| message.payload) {
        Ok(NetlinkPayload::InnerMessage(inner)) => Some(inner),
        Ok(_) => None,
        Err(error) => {
            log::debug!("invalid rtnetlink message: {error}");
            None
        }
    }
}

/// Only a lost reply takes any time: the others are in the socket when the request's system call returns
const REPLY_TIMEOUT: TimeVal = TimeVal::new(5, 0);

/// Pause before each attempt to read a table; changes come in bursts
const DUMP_PAUSES_MS: [u64; 12] = [0, 0, 1, 2, 5, 10, 20, 50, 100, 200, 400, 800];

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use rtnetlink::packet_route::link::LinkAttribute;

    use super::*;
    use crate::testing::{ethernet_card, ip_batch, name, with_test_host};

    fn all_links() -> RouteNetlinkMessage {
        RouteNetlinkMessage::GetLink(LinkMessage::default())
    }

    /// Adds more devices than the socket has room for at once
    fn add_200_devices() {
        ip_batch((0..100).map(|pair| format!("link add a{pair} type veth peer name b{pair}")));
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn failed_send_does_not_affect_later_requests() {
        with_test_host(|links| async move {
            let mut above_the_send_buffer = LinkMessage::default();
            above_the_send_buffer.attributes = vec![LinkAttribute::Address(vec![0; 60_000]); 200];
            let refused = links.set(above_the_send_buffer).await;
            assert_eq!(refused, Err(NetlinkError::Kernel(Errno::EMSGSIZE)));
            assert_eq!(links.index(&name("lo")).await, Ok(Some(1)));
        });
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn abandoned_dump_does_not_affect_the_next_one() {
        with_test_host(|links| async move {
            add_200_devices();
            let mut socket = RequestSocket::open().unwrap();
            socket.send(all_links(), NLM_F_DUMP, Checks::Lenient).unwrap();
            let found = socket.dump(all_links(), Checks::Lenient, |_entry| true);
            assert_eq!(found.unwrap().count(), links.list().await.unwrap().len());
        });
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn repeats_a_dump_of_a_table_that_changed() {
        with_test_host(|links| async move {
            add_200_devices();
            let seen = Cell::new(0);
            let change_at_first = |_entry: Message<'_>| {
                if seen.replace(seen.get() + 1) == 0 {
                    ethernet_card("d0", &[]);
                }
                true
            };
            let mut socket = RequestSocket::open().unwrap();
            let found = socket.dump(all_links(), Checks::Lenient, change_at_first);
            let count = found.unwrap().count();
            assert_eq!(count, links.list().await.unwrap().len());
            assert!(seen.get() > count);
        });
    }

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn tasks_run_while_a_request_waits() {
        with_test_host(|links| async move {
            let (release, released) = std::sync::mpsc::channel();
            tokio::spawn(async move { release.send(()) });
            let waiting = links
                .rtnl
                .run(move |_socket| Ok(released.recv_timeout(Duration::from_secs(20))));
            assert_eq!(waiting.await, Ok(Ok(())));
        });
    }
}
