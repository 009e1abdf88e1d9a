//! Parser of DNS queries.

use hickory_proto::op::{Header, Message, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};

/// Bytes before the question
pub(super) const HEADER_BYTES: usize = 12;

/// Result of parsing a message
pub(super) enum Parsed {
    Question(Question),
    /// Query that only gets this response code
    Unanswerable(ResponseCode),
    /// Message that gets no reply
    Nothing,
}

/// Only question of a message
#[derive(Debug)]
pub(super) struct Question {
    pub(super) id: u16,
    pub(super) recursion_desired: bool,
    pub(super) checking_disabled: bool,
    /// Encoded name; its labels keep the client's case
    pub(super) name: Vec<u8>,
    /// Lookup key: lower case, with '?' for bytes that no host name has
    pub(super) key: String,
    /// The name stands for one in the domain, as a single label does
    pub(super) is_relative: bool,
    pub(super) kind: RecordType,
    pub(super) class: DNSClass,
    pub(super) edns: Option<Edns>,
}

/// EDNS parameters of the client
#[derive(Debug, Clone, Copy)]
pub(super) struct Edns {
    pub(super) payload: u16,
    pub(super) version: u8,
    pub(super) dnssec: bool,
}

impl Question {
    /// Parses a message; an intact header suffices for an error reply
    pub(super) fn read(bytes: &[u8]) -> Parsed {
        let Some(&[_, _, high, _, questions_high, questions_low, ..]) = bytes.get(..HEADER_BYTES) else {
            return Parsed::Nothing;
        };
        if high & RESPONSE != 0 {
            return Parsed::Nothing;
        }
        if high & OPCODE != 0 {
            return Parsed::Unanswerable(ResponseCode::NotImp);
        }
        if u16::from_be_bytes([questions_high, questions_low]) != 1 {
            return Parsed::Unanswerable(ResponseCode::FormErr);
        }
        let Ok(message) = Message::from_vec(bytes) else {
            return Parsed::Unanswerable(ResponseCode::FormErr);
        };
        let [query] = &message.queries[..] else {
            return Parsed::Unanswerable(ResponseCode::FormErr);
        };
        let mut name = Vec::with_capacity(query.name.len().saturating_add(1));
        for label in query.name.iter() {
            // The parser accepts labels of at most 63 bytes.
            name.push(label.len() as u8);
            name.extend_from_slice(label);
        }
        name.push(0);
        let key = key_of(&query.name);
        Parsed::Question(Self {
            id: message.metadata.id,
            recursion_desired: message.metadata.recursion_desired,
            checking_disabled: message.metadata.checking_disabled,
            name,
            is_relative: !key.is_empty() && !key.contains('.'),
            key,
            kind: query.query_type,
            class: query.query_class,
            edns: message.edns.as_ref().map(|edns| Edns {
                payload: edns.max_payload(),
                version: edns.version(),
                dnssec: edns.flags().dnssec_ok,
            }),
        })
    }

    /// Returns a new query for its name; nothing else of the client is in it, not even the case of the letters
    pub(super) fn bare_query(&self, kind: RecordType) -> Vec<u8> {
        const RECURSION_DESIRED: u16 = 0x0100;
        let header = [self.id, RECURSION_DESIRED, 1, 0, 0, 0].map(u16::to_be_bytes);
        let kind = [u16::from(kind), u16::from(DNSClass::IN)].map(u16::to_be_bytes);
        // The length of a label is below the first letter.
        let name = self.name.to_ascii_lowercase();
        [header.as_flattened(), &name, kind.as_flattened()].concat()
    }

    /// Returns the same question about a name in the domain
    pub(super) fn relative(self) -> Self {
        Self {
            is_relative: !self.key.is_empty(),
            ..self
        }
    }
}

/// Returns a name in the form of [`Question::key`]
pub(super) fn key_of(name: &Name) -> String {
    let mut key = String::with_capacity(name.len());
    for label in name.iter() {
        if !key.is_empty() {
            key.push('.');
        }
        key.extend(label.iter().map(|byte| match byte {
            b'.' | b'?' | 0x80.. => '?',
            byte => char::from(byte.to_ascii_lowercase()),
        }));
    }
    key
}

/// Returns true if a message has an OPT record, also if its content, or the rest of the message, is malformed
pub(super) fn has_opt(bytes: &[u8]) -> bool {
    let find = || {
        let mut decoder = BinDecoder::new(bytes);
        let counts = Header::read(&mut decoder).ok()?.counts;
        for _question in 0..counts.queries {
            Query::read(&mut decoder).ok()?;
        }
        let records = [counts.answers, counts.authorities, counts.additionals];
        for _record in 0..records.into_iter().map(u32::from).sum() {
            // A record begins like a question.
            if Query::read(&mut decoder).ok()?.query_type == RecordType::OPT {
                return Some(());
            }
            let _ttl = decoder.read_u32().ok()?;
            let length = decoder.read_u16().ok()?.unverified();
            let _data = decoder.read_slice(length.into()).ok()?;
        }
        None
    };
    find().is_some()
}

/// Response flag in the third byte
const RESPONSE: u8 = 0x80;

/// Opcode in the third byte; 0 is a query
pub(super) const OPCODE: u8 = 0x78;
