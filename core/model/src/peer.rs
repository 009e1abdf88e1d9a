//! Identity of a peer.

use std::convert::Infallible;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use crate::text::{is_invisible, serde_by_text};
use crate::{Mac, MacError};

/// Name of a peer: 48 bits in the form of an Ethernet address, constant for the life of its state
///
/// The parser accepts `::` for a sequence of zero octets, as in IPv6: `::1` is `00:00:00:00:00:01`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerName(Mac);

impl PeerName {
    /// Returns the name for an Ed25519 public key: the first bytes of its BLAKE3 hash, as a locally administered
    /// unicast address
    pub fn from_public_key(key: &[u8; 32]) -> Self {
        let hash = blake3::hash(key);
        let [a, b, c, d, e, f, ..] = *hash.as_bytes();
        Self(Mac::new([a, b, c, d, e, f]).to_local_unicast())
    }

    /// Returns the name as an Ethernet address
    pub const fn mac(self) -> Mac {
        self.0
    }
}

impl From<Mac> for PeerName {
    fn from(mac: Mac) -> Self {
        Self(mac)
    }
}

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl FromStr for PeerName {
    type Err = PeerNameError;

    fn from_str(text: &str) -> Result<Self, PeerNameError> {
        let whole = expanded(text);
        let mac: Mac = whole
            .as_deref()
            .unwrap_or(text)
            .parse()
            .map_err(PeerNameError::Form)?;
        if mac.is_group() || mac == Mac::ZERO {
            return Err(PeerNameError::NotAStation(mac));
        }
        Ok(Self(mac))
    }
}

/// Replaces `::` with zero octets; returns none if the text does not contain it once
fn expanded(text: &str) -> Option<String> {
    let once = |halves: &(&str, &str)| text.rsplit_once("::") == Some(*halves);
    let (head, tail) = text.split_once("::").filter(once)?;
    let octets = |part: &str| -> Vec<String> {
        let octets = part.split(':').filter(|octet| !octet.is_empty());
        octets.map(|octet| format!("{octet:0>2}")).collect()
    };
    let (head, tail) = (octets(head), octets(tail));
    let given = head.len().saturating_add(tail.len());
    let zeros = vec!["00".to_owned(); 6_usize.checked_sub(given)?];
    Some([head, zeros, tail].concat().join(":"))
}

serde_by_text!(
    PeerName,
    [u8; 6],
    |name| name.0.octets(),
    |raw| Ok::<_, Infallible>(Self(Mac::new(raw)))
);

/// Invalid peer name
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerNameError {
    /// Text is not an Ethernet address
    #[error("a peer name has the form of an Ethernet address")]
    Form(#[source] MacError),
    /// Address is a group address or zero
    #[error("{0} cannot be a peer name: it is a group address or zero")]
    NotAStation(Mac),
}

/// Name of a peer for people; by default its host name
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NickName(String);

impl NickName {
    /// Maximum length in bytes: that of a DNS name
    pub const MAX: usize = 253;

    /// Returns the name as text
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NickName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for NickName {
    type Err = NickNameError;

    fn from_str(text: &str) -> Result<Self, NickNameError> {
        if text.is_empty() || text.len() > Self::MAX {
            return Err(NickNameError::Length(text.len()));
        }
        match text.chars().find(|c| is_invisible(*c) || c.is_whitespace()) {
            None => Ok(Self(text.to_owned())),
            Some(c) => Err(NickNameError::Character(c)),
        }
    }
}

serde_by_text!(NickName, String, |name| name.0, |raw| raw.parse::<Self>());

/// Invalid nickname
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NickNameError {
    /// Empty or too long
    #[error("a nickname has 1 to 253 bytes, not {0}")]
    Length(usize),
    /// Control or format character, or whitespace, which would break a line of the status
    #[error("a nickname cannot contain {0:?}")]
    Character(char),
}

/// 64 random bits that a peer draws at each start; text has 16 hexadecimal digits, since many JSON parsers round large
/// integers
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uid(pub u64);

impl fmt::Display for Uid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Uid {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

serde_by_text!(Uid, u64, |uid| uid.0, |raw| Ok::<_, Infallible>(Self(raw)));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_from_key_is_local_unicast_address() {
        let name = PeerName::from_public_key(&[7; 32]);
        assert_eq!(name.mac().octets()[0] & 3, 2);
        assert_eq!(name.to_string().parse::<PeerName>(), Ok(name));
    }

    #[test]
    fn uid_is_text_in_json() {
        let uid = Uid(u64::MAX - 1);
        let json = serde_json::to_string(&uid).unwrap();
        assert_eq!(json, "\"fffffffffffffffe\"");
        assert_eq!(serde_json::from_str::<Uid>(&json).unwrap(), uid);
        assert!(serde_json::from_str::<Uid>("\"host1\"").is_err());
    }

    #[test]
    fn parses_abbreviated_zeros() {
        for (text, name) in [
            ("::1", "00:00:00:00:00:01"),
            ("2::", "02:00:00:00:00:00"),
            ("2:a::1:ff", "02:0a:00:00:01:ff"),
        ] {
            assert_eq!(text.parse::<PeerName>(), name.parse(), "{text}");
        }
        for text in ["::", ":::1", "::1::2", "::100", "1:2:3:4:5:6::7", "::g", "1:2"] {
            assert!(text.parse::<PeerName>().is_err(), "{text}");
        }
    }

    #[test]
    fn rejects_group_and_zero_names() {
        assert!("ff:ff:ff:ff:ff:ff".parse::<PeerName>().is_err());
        assert!("00:00:00:00:00:00".parse::<PeerName>().is_err());
    }

    #[test]
    fn accepts_nicknames_that_fit_on_a_status_line() {
        assert!("host-1".parse::<NickName>().is_ok());
        for text in [
            "",
            "a b",
            "a\nb",
            "a\u{202e}b",
            "a\u{200b}",
            "\u{e0041}",
            &"x".repeat(254),
        ] {
            assert!(text.parse::<NickName>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn names_are_text_in_json() {
        let name: PeerName = "7a:00:00:00:00:01".parse().unwrap();
        let json = serde_json::to_string(&name).unwrap();
        assert_eq!(json, "\"7a:00:00:00:00:01\"");
        assert_eq!(serde_json::from_str::<PeerName>(&json).unwrap(), name);
    }
}
