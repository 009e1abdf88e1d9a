//! Encoder of DNS replies.
//!
//! The owner of every record is the queried name or a suffix of it, so it is a pointer into the question (RFC 1035,
//! 4.1.4), and an address record takes 16 bytes.

use std::net::{Ipv4Addr, Ipv6Addr};

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;

use super::Transport;
use super::query::{HEADER_BYTES, Question, has_opt};
use crate::zone::Zone;
use model::HostName;

/// Longest datagram for a client without EDNS (RFC 1035, 4.2.1)
const UDP_BYTES: usize = 512;

/// Longest datagram for any client: clients are on this host, where fragments do not get lost
const UDP_MAX_BYTES: usize = 4096;

/// Advertised payload size; a query never needs more
pub(super) const OUR_PAYLOAD: u16 = 1232;

/// Section of a message
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    Answer,
    Authority,
}

/// Reply under construction
#[derive(Debug)]
pub(super) struct Reply<'a> {
    question: &'a Question,
    ttl: u32,
    authoritative: bool,
    /// Most bytes of the reply without its OPT record
    limit: usize,
    truncated: bool,
    answers: u16,
    authorities: u16,
    bytes: Vec<u8>,
}

impl<'a> Reply<'a> {
    pub(super) fn new(question: &'a Question, transport: Transport, ttl: u32) -> Self {
        let mut bytes = Vec::with_capacity(UDP_BYTES);
        bytes.resize(HEADER_BYTES, 0);
        bytes.extend_from_slice(&question.name);
        bytes.extend_from_slice(&u16::from(question.kind).to_be_bytes());
        bytes.extend_from_slice(&u16::from(question.class).to_be_bytes());
        Self {
            question,
            ttl,
            authoritative: true,
            limit: size_limit(question, transport).saturating_sub(question.edns.map_or(0, |_| OPT_BYTES)),
            truncated: false,
            answers: 0,
            authorities: 0,
            bytes,
        }
    }

    /// Marks the reply as not authoritative
    pub(super) const fn not_authoritative(mut self) -> Self {
        self.authoritative = false;
        self
    }

    pub(super) const fn has_no_answer(&self) -> bool {
        self.answers == 0
    }

    /// Returns the number of addresses that still fit
    pub(super) const fn room(&self) -> usize {
        self.limit.saturating_sub(self.bytes.len()) / ADDRESS_BYTES
    }

    /// Writes addresses of a name that has `all` of them; sets the TC flag if some are missing
    pub(super) fn addresses(&mut self, addresses: &[Ipv4Addr], all: usize) {
        self.truncated = all > addresses.len();
        for address in addresses {
            self.record(Section::Answer, 0, RecordType::A, |bytes| {
                bytes.extend_from_slice(&address.octets());
            });
        }
    }

    /// Like [`Self::room`], for IPv6
    pub(super) const fn ipv6_room(&self) -> usize {
        self.limit.saturating_sub(self.bytes.len()) / IPV6_ADDRESS_BYTES
    }

    /// Like [`Self::addresses`], for IPv6
    pub(super) fn ipv6_addresses(&mut self, addresses: &[Ipv6Addr], all: usize) {
        self.truncated = all > addresses.len();
        for address in addresses {
            self.record(Section::Answer, 0, RecordType::AAAA, |bytes| {
                bytes.extend_from_slice(&address.octets())
            });
        }
    }

    /// Writes a PTR record
    pub(super) fn host(&mut self, host: &HostName) {
        self.record(Section::Answer, 0, RecordType::PTR, |bytes| {
            name(bytes, host.as_str())
        });
    }

    /// Writes an SOA record that the last labels of the queried name own
    pub(super) fn soa(&mut self, section: Section, labels: usize, zone: &Zone) {
        let (ttl, owner, question) = (self.ttl, self.skip(labels), self.question);
        self.record(section, owner, RecordType::SOA, |bytes| {
            // MNAME and RNAME are in the domain, which is a suffix of the question or written here.
            let domain = zone.domain().as_str();
            let at = if zone.domain().host(&question.key).is_some() {
                // Length of the first label, and the zero at the end
                let name = domain.len().saturating_add(2);
                let before = question.name.len().saturating_sub(name);
                let at = HEADER_BYTES.saturating_add(before);
                pointer(bytes, at);
                at
            } else {
                let at = bytes.len();
                name(bytes, domain);
                at
            };
            label(bytes, b"hostmaster");
            pointer(bytes, at);
            for value in [zone.version(), REFRESH, RETRY, EXPIRE, ttl] {
                bytes.extend_from_slice(&value.to_be_bytes());
            }
        });
    }

    /// Writes an NS record: the domain, which is the last labels of the queried name, serves itself
    pub(super) fn ns(&mut self, labels: usize) {
        let owner = self.skip(labels);
        self.record(Section::Answer, owner, RecordType::NS, |bytes| {
            pointer(bytes, HEADER_BYTES.saturating_add(owner));
        });
    }

    /// Completes the reply
    pub(super) fn finish(mut self, code: ResponseCode) -> Vec<u8> {
        let question = self.question;
        let mut additionals = 0_u16;
        if let Some(edns) = question.edns {
            additionals = 1;
            opt(&mut self.bytes, code, edns.dnssec);
        }
        let flag = |set: bool, flag: u16| if set { flag } else { 0 };
        let flags = RESPONSE
            | flag(self.authoritative, AUTHORITATIVE)
            | flag(self.truncated, TRUNCATED)
            | flag(question.recursion_desired, RECURSION_DESIRED)
            | RECURSION_AVAILABLE
            | flag(question.checking_disabled, CHECKING_DISABLED)
            | u16::from(code.low());
        let header = [question.id, flags, 1, self.answers, self.authorities, additionals];
        let (words, _rest) = self.bytes.as_chunks_mut();
        for (word, value) in words.iter_mut().zip(header) {
            *word = value.to_be_bytes();
        }
        self.bytes
    }

    /// Writes a record; its owner is the queried name without the first `owner` bytes
    fn record(&mut self, section: Section, owner: usize, kind: RecordType, data: impl FnOnce(&mut Vec<u8>)) {
        match section {
            Section::Answer => self.answers = self.answers.saturating_add(1),
            Section::Authority => self.authorities = self.authorities.saturating_add(1),
        }
        pointer(&mut self.bytes, HEADER_BYTES.saturating_add(owner));
        self.bytes.extend_from_slice(&u16::from(kind).to_be_bytes());
        self.bytes.extend_from_slice(&CLASS_IN.to_be_bytes());
        self.bytes.extend_from_slice(&self.ttl.to_be_bytes());
        let at = self.bytes.len();
        self.bytes.extend_from_slice(&[0, 0]);
        data(&mut self.bytes);
        // Two names and a few integers at most
        let length = self.bytes.len().saturating_sub(at).saturating_sub(2) as u16;
        for (place, byte) in self.bytes.iter_mut().skip(at).zip(length.to_be_bytes()) {
            *place = byte;
        }
    }

    /// Returns the offset of the last labels in the queried name
    fn skip(&self, labels: usize) -> usize {
        let (name, mut starts, mut at) = (&self.question.name, Vec::new(), 0);
        while name[at] != 0 {
            starts.push(at);
            at = usize::from(name[at]).saturating_add(at).saturating_add(1);
        }
        starts[starts.len().saturating_sub(labels)]
    }
}

/// Returns the most bytes that the client takes in a reply
pub(super) fn size_limit(question: &Question, transport: Transport) -> usize {
    match (transport, question.edns) {
        (Transport::Udp, None) => UDP_BYTES,
        (Transport::Udp, Some(edns)) => usize::from(edns.payload).clamp(UDP_BYTES, UDP_MAX_BYTES),
        (Transport::Tcp, _) => usize::from(u16::MAX),
    }
}

/// Returns a reply without a question, for a message with at least a header
pub(super) fn refusal(query: &[u8], code: ResponseCode) -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES];
    if let Some(&[id, id_low, high, ..]) = query.get(..HEADER_BYTES) {
        let kept = high & (super::query::OPCODE | (RECURSION_DESIRED >> 8) as u8);
        bytes[..4].copy_from_slice(&[id, id_low, (RESPONSE >> 8) as u8 | kept, code.low()]);
    }
    // Otherwise the client concludes that the server lacks EDNS (RFC 6891, 7).
    if has_opt(query) {
        bytes[HEADER_BYTES - 1] = 1;
        opt(&mut bytes, code, false);
    }
    bytes
}

/// Writes an OPT record without options
fn opt(bytes: &mut Vec<u8>, code: ResponseCode, dnssec: bool) {
    bytes.push(0);
    bytes.extend_from_slice(&u16::from(RecordType::OPT).to_be_bytes());
    bytes.extend_from_slice(&OUR_PAYLOAD.to_be_bytes());
    bytes.extend_from_slice(&[code.high(), 0, if dnssec { DNSSEC_OK } else { 0 }, 0, 0, 0]);
}

/// Bytes of an address record: pointer, type, class, TTL, length, address
const ADDRESS_BYTES: usize = 16;
const IPV6_ADDRESS_BYTES: usize = 28;

/// An OPT record without options (RFC 6891, 6.1.2)
const OPT_BYTES: usize = 11;

/// SOA timers for secondary servers, which do not exist
const REFRESH: u32 = 3600;
const RETRY: u32 = 600;
const EXPIRE: u32 = 86_400;

const CLASS_IN: u16 = 1;

const RESPONSE: u16 = 0x8000;
const AUTHORITATIVE: u16 = 0x0400;
const TRUNCATED: u16 = 0x0200;
const RECURSION_DESIRED: u16 = 0x0100;
const RECURSION_AVAILABLE: u16 = 0x0080;
const CHECKING_DISABLED: u16 = 0x0010;

/// DO flag in the third byte of the flags of an OPT record
const DNSSEC_OK: u8 = 0x80;

/// Writes a name; its labels are known to be short enough
fn name(bytes: &mut Vec<u8>, name: &str) {
    for part in name.split('.') {
        label(bytes, part.as_bytes());
    }
    bytes.push(0);
}

fn label(bytes: &mut Vec<u8>, part: &[u8]) {
    bytes.push(part.len() as u8);
    bytes.extend_from_slice(part);
}

/// Writes a pointer to an offset inside or shortly after the question
fn pointer(bytes: &mut Vec<u8>, at: usize) {
    bytes.extend_from_slice(&(0xc000 | at as u16).to_be_bytes());
}
