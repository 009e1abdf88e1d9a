//! Netlink requests and their replies, many per system call.
//!
//! The kernel handles all requests of a datagram before `send` returns, so the replies are in the socket by
//! then. The kernel always reports errors, but success only to requests with `NLM_F_ACK`. Only the last request
//! of a batch has this flag: after its acknowledgement, requests without a reply have succeeded.

#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod replies;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use neli::consts::socket::{Msg, NlFamily};
use neli::socket::NlSocket;
use neli::utils::Groups;
use openvswitch_sys::netlink::{Family, Generic, Message, Messages, Payload, Request};
use openvswitch_sys::uapi::*;
use openvswitch_sys::{AttrWriter, DecodeError, TooLong};

use self::replies::{Dump, Exchange};
use crate::error::RequestError;
use crate::raw;

/// Request socket with its sequence numbers; one exchange at a time
pub(crate) struct Requests {
    socket: NlSocket,
    next_seq: u32,
    batch: Vec<u8>,
    /// Offset of each request in the batch
    starts: Vec<usize>,
    reply: Vec<u8>,
}

/// Netlink family, command, and datapath of a request
#[derive(Debug, Clone, Copy)]
pub(crate) struct Call {
    pub(crate) family: u16,
    pub(crate) version: u8,
    pub(crate) command: u8,
    pub(crate) dp_ifindex: i32,
}

impl Requests {
    pub(crate) fn open() -> io::Result<Self> {
        Self::open_for(NlFamily::Generic)
    }

    pub(crate) fn open_for(protocol: NlFamily) -> io::Result<Self> {
        let socket = NlSocket::connect(protocol, None, Groups::empty())?;
        raw::set_receive_buffer(raw::borrow(&socket), RECEIVE_BUFFER)?;
        raw::set_receive_timeout(raw::borrow(&socket), REPLY_TIMEOUT)?;
        // Only saves memory; kernels before 4.3 do not support it.
        let _ = raw::cap_acks(raw::borrow(&socket));
        Ok(Self {
            socket,
            next_seq: 1,
            batch: vec![],
            starts: vec![],
            reply: vec![0; REPLY],
        })
    }

    /// Resolves a netlink family, for which the kernel loads the module if necessary
    pub(crate) fn family(&mut self, name: &str) -> Result<Family, RequestError> {
        resolve(&self.socket, &mut self.reply, name)
    }

    /// Sends one request that has no reply but an acknowledgement
    pub(crate) fn run(
        &mut self,
        call: Call,
        fill: impl FnOnce(&mut AttrWriter<'_>),
    ) -> Result<(), RequestError> {
        self.push(call, 0, fill)?;
        self.exchange(|_reply| Ok(())).and_then(|refused| first(&refused))
    }

    /// Sends one complete message that has no reply but an acknowledgement
    pub(crate) fn run_message(&mut self, message: Message<'_>) -> Result<(), RequestError> {
        self.push_message(message);
        self.exchange(|_reply| Ok(())).and_then(|refused| first(&refused))
    }

    fn push_message(&mut self, message: Message<'_>) {
        self.starts.push(self.batch.len());
        message.encode(&mut self.batch);
    }

    /// Sends one request that has one reply
    pub(crate) fn query<T>(
        &mut self,
        call: Call,
        fill: impl FnOnce(&mut AttrWriter<'_>),
        decode: impl Fn(&Generic<'_>) -> Result<T, DecodeError>,
    ) -> Result<T, RequestError> {
        let mut decoded = None;
        self.push(call, NLM_F_ECHO, fill)?;
        let refused = self.exchange(|reply| {
            decoded = Some(decode(&reply)?);
            Ok(())
        })?;
        first(&refused)?;
        decoded.ok_or(RequestError::Decode(DecodeError::Truncated))
    }

    /// Appends a request to the batch
    pub(crate) fn push(
        &mut self,
        call: Call,
        flags: u16,
        fill: impl FnOnce(&mut AttrWriter<'_>),
    ) -> Result<(), TooLong> {
        let Call {
            family,
            version,
            command,
            dp_ifindex,
        } = call;
        let start = self.batch.len();
        let request = Request {
            family,
            flags,
            seq: 0,
            command,
            version,
            dp_ifindex: Some(dp_ifindex),
        };
        request.encode(&mut self.batch, fill)?;
        self.starts.push(start);
        Ok(())
    }

    /// Returns whether the batch has to be sent before the next request is added
    pub(crate) fn is_full(&self) -> bool {
        self.batch.len() >= BATCH_BYTES || self.starts.len() >= BATCH_REQUESTS
    }

    /// Sends the batch and reads all replies; returns the error numbers of refused requests by position
    pub(crate) fn exchange(
        &mut self,
        reply: impl FnMut(Generic<'_>) -> Result<(), DecodeError>,
    ) -> Result<BTreeMap<usize, i32>, RequestError> {
        let result = self.send_and_receive(reply);
        self.finish(result)
    }

    /// Prepares for the next exchange
    ///
    /// After an overflow the kernel drops all replies until the socket is empty, and it starts no dump before the
    /// previous one was read.
    fn finish<T>(&mut self, result: Result<T, RequestError>) -> Result<T, RequestError> {
        self.batch.clear();
        self.starts.clear();
        if result.is_err() {
            while self.socket.recv(&mut self.reply, Msg::DONTWAIT).is_ok() {}
        }
        result
    }

    fn send_and_receive(
        &mut self,
        mut reply: impl FnMut(Generic<'_>) -> Result<(), DecodeError>,
    ) -> Result<BTreeMap<usize, i32>, RequestError> {
        let Some(last) = self.starts.len().checked_sub(1) else {
            return Ok(BTreeMap::new());
        };
        let mut exchange = Exchange::new(self.number(NLM_F_ACK), last);
        self.send()?;
        while !exchange.take(receive(&self.socket, &mut self.reply)?, &mut reply)? {}
        Ok(exchange.into_refused())
    }

    /// Dumps a table of the kernel
    pub(crate) fn dump<T>(
        &mut self,
        call: Call,
        decode: impl Fn(&Generic<'_>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, RequestError> {
        self.push(call, NLM_F_DUMP, |_none| {})?;
        self.dump_batch(decode)
    }

    /// Dumps the table that a complete message requests
    pub(crate) fn dump_message<T>(
        &mut self,
        message: Message<'_>,
        decode: impl Fn(&Generic<'_>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, RequestError> {
        self.push_message(message);
        self.dump_batch(decode)
    }

    fn dump_batch<T>(
        &mut self,
        decode: impl Fn(&Generic<'_>) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, RequestError> {
        let dumped = (0..DUMP_ATTEMPTS).find_map(|_attempt| self.dump_once(&decode).transpose());
        self.finish(dumped.unwrap_or(Err(RequestError::DumpInterrupted {
            attempts: DUMP_ATTEMPTS,
        })))
    }

    /// Dumps a table; returns none if changes to the table interrupted the dump
    fn dump_once<T>(
        &mut self,
        decode: impl Fn(&Generic<'_>) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, RequestError> {
        let mut dump = Dump::new(self.number(0));
        self.send()?;
        while !dump.take(receive(&self.socket, &mut self.reply)?, &decode)? {}
        Ok(dump.into_items())
    }

    /// Numbers the requests of the batch and adds flags to the last; returns the first sequence number
    fn number(&mut self, flags_of_last: u16) -> u32 {
        let first_seq = self.next_seq;
        for start in &self.starts {
            write_at(&mut self.batch, start + SEQ_AT, &self.next_seq.to_ne_bytes());
            self.next_seq = self.next_seq.wrapping_add(1);
        }
        if let Some(at) = self.starts.last().map(|start| start + FLAGS_AT)
            && let Some(flags) = self.batch.get(at..).and_then(|b| b.first_chunk())
        {
            let flags = u16::from_ne_bytes(*flags) | flags_of_last;
            write_at(&mut self.batch, at, &flags.to_ne_bytes());
        }
        first_seq
    }

    fn send(&self) -> Result<(), RequestError> {
        self.socket
            .send(&self.batch, Msg::empty())
            .map(drop)
            .map_err(RequestError::Socket)
    }
}

/// Resolves a netlink family on a socket without pending requests
pub(crate) fn resolve(socket: &NlSocket, buffer: &mut [u8], name: &str) -> Result<Family, RequestError> {
    const SEQ: u32 = 0x00f0_0d00;
    let mut request = vec![];
    Family::encode_request(name, SEQ, &mut request)?;
    socket
        .send(&request, Msg::empty())
        .map_err(RequestError::Socket)?;
    loop {
        for message in Messages::new(receive(socket, buffer)?) {
            let message = message?;
            if message.header.seq != SEQ {
                continue;
            }
            match message.decode()? {
                Payload::Generic(generic) => return Ok(Family::decode(&generic)?),
                Payload::Ack { errno, .. } => return Err(RequestError::Refused { errno }),
                Payload::Noop | Payload::Overrun | Payload::Done { .. } => {}
            }
        }
    }
}

fn receive<'b>(socket: &NlSocket, buffer: &'b mut [u8]) -> Result<&'b [u8], RequestError> {
    let length = loop {
        match socket.recv(&mut *buffer, Msg::empty()) {
            Ok((length, _groups)) => break length,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) if e.raw_os_error() == Some(ENOBUFS) => return Err(RequestError::RepliesLost),
            Err(e) => return Err(RequestError::Socket(e)),
        }
    };
    Ok(buffer.get(..length).unwrap_or_default())
}

fn first(refused: &BTreeMap<usize, i32>) -> Result<(), RequestError> {
    refused
        .get(&0)
        .map_or(Ok(()), |errno| Err(RequestError::refused(*errno)))
}

fn write_at(buf: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(field) = buf.get_mut(at..at + bytes.len()) {
        field.copy_from_slice(bytes);
    }
}

// Offsets in struct nlmsghdr
const FLAGS_AT: usize = 6;
const SEQ_AT: usize = 8;

/// Requests per datagram: few enough for the error replies to all of them to fit into [`RECEIVE_BUFFER`]
const BATCH_REQUESTS: usize = 256;
/// Size at which a datagram is sent: one more request of the largest size stays within the default `wmem` of
/// 208 KiB
const BATCH_BYTES: usize = 32 * 1024;
const RECEIVE_BUFFER: usize = 1024 * 1024;
/// The kernel sends dumps in datagrams of at most 32 KiB; one flow with its actions has at most 64 KiB
const REPLY: usize = 128 * 1024;
/// Only a broken kernel needs any time: replies are there before the request's system call returns
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const DUMP_ATTEMPTS: u32 = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_replies_do_not_affect_the_next_exchange() {
        // No kernel has this family, so each request is refused.
        let call = Call {
            family: u16::MAX,
            version: 1,
            command: 1,
            dp_ifindex: 0,
        };
        let mut requests = Requests::open().unwrap();
        raw::set_receive_buffer(raw::borrow(&requests.socket), 4096).unwrap();
        while !requests.is_full() {
            requests.push(call, 0, |_none| {}).unwrap();
        }
        let lost = requests.exchange(|_reply| Ok(()));
        assert!(matches!(lost, Err(RequestError::RepliesLost)), "{lost:?}");
        requests.push(call, 0, |_none| {}).unwrap();
        assert_eq!(
            requests.exchange(|_reply| Ok(())).unwrap(),
            [(0, libc::ENOENT)].into()
        );
    }
}
