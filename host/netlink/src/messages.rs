//! Messages of a netlink datagram (netlink(7)).

use netlink_packet_core::{NLA_HEADER_SIZE, NlasIterator};

/// Iterator over the remaining messages of a datagram
#[derive(Debug, Clone)]
pub struct Messages<'a>(&'a [u8]);

/// Netlink message
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// Message type
    pub kind: u16,
    /// Whole message with its header
    pub bytes: &'a [u8],
}

/// The rest of the datagram is not a valid message
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncated;

impl<'a> Messages<'a> {
    /// Returns the messages of a datagram
    pub const fn of(datagram: &'a [u8]) -> Self {
        Self(datagram)
    }
}

impl<'a> Message<'a> {
    /// Returns the message without its header
    pub fn payload(&self) -> &'a [u8] {
        self.bytes.get(HEADER..).unwrap_or_default()
    }

    /// Returns `nlmsg_flags`
    pub const fn flags(&self) -> u16 {
        u16::from_ne_bytes([self.bytes[6], self.bytes[7]])
    }

    /// Returns `nlmsg_seq`
    pub const fn sequence(&self) -> u32 {
        u32::from_ne_bytes([self.bytes[8], self.bytes[9], self.bytes[10], self.bytes[11]])
    }
}

/// Returns the value of the attribute of this type
pub fn attribute(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    each_attribute(attributes).find_map(|(found, value)| (found == kind).then_some(value))
}

/// Returns the type and the value of each attribute
pub fn each_attribute(attributes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    NlasIterator::new(attributes).map_while(|found| {
        let found = found.ok()?;
        let kind = found.kind();
        let length = usize::from(found.length());
        Some((kind, found.into_inner().get(NLA_HEADER_SIZE..length)?))
    })
}

impl<'a> Iterator for Messages<'a> {
    type Item = Result<Message<'a>, Truncated>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = std::mem::take(&mut self.0);
        if rest.is_empty() {
            return None;
        }
        let Some((kind, bytes)) = first(rest) else {
            return Some(Err(Truncated));
        };
        self.0 = rest.get(bytes.len().next_multiple_of(4)..).unwrap_or_default();
        Some(Ok(Message { kind, bytes }))
    }
}

/// Splits off the first message; returns its type and its bytes
fn first(bytes: &[u8]) -> Option<(u16, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (kind, _) = rest.split_first_chunk::<2>()?;
    let length = usize::try_from(u32::from_ne_bytes(*length)).ok()?;
    let message = bytes.get(..length).filter(|message| message.len() >= HEADER)?;
    Some((u16::from_ne_bytes(*kind), message))
}

/// `sizeof(struct nlmsghdr)`
pub const HEADER: usize = 16;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(kind: u16, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(HEADER + payload.len()).unwrap();
        let mut bytes = length.to_ne_bytes().to_vec();
        bytes.extend(kind.to_ne_bytes());
        bytes.resize(HEADER, 0);
        bytes.extend(payload);
        bytes
    }

    #[test]
    fn parses_messages_with_padding() {
        let mut datagram = message(3, b"abcde");
        datagram.resize(datagram.len().next_multiple_of(4), 0);
        datagram.extend(message(4, b""));
        let all: Vec<_> = Messages::of(&datagram).collect::<Result<_, _>>().unwrap();
        let parsed: Vec<_> = all
            .iter()
            .map(|message| (message.kind, message.payload()))
            .collect();
        assert_eq!(parsed, [(3, &b"abcde"[..]), (4, &b""[..])]);
    }

    #[test]
    fn reports_truncated_message_once() {
        let mut datagram = message(3, b"abcd");
        datagram.extend(message(4, b"efgh"));
        datagram.pop();
        let all: Vec<_> = Messages::of(&datagram)
            .map(|message| message.map(|message| message.kind))
            .collect();
        assert_eq!(all, [Ok(3), Err(Truncated)]);
    }

    proptest! {
        #[test]
        fn iteration_over_arbitrary_bytes_ends(datagram in prop::collection::vec(any::<u8>(), 0..200)) {
            prop_assert!(Messages::of(&datagram).count() <= datagram.len() / HEADER + 1);
        }
    }
}
