//! Lists of peers.

use model::{Target, TargetError};

use crate::text::items;

/// Parses peers that are separated by commas or white space
///
/// # Errors
///
/// If a peer is invalid, or there is none.
pub fn peer_list(list: &str) -> Result<Vec<Target>, TargetError> {
    match items(list).next() {
        Some(_) => items(list).map(str::parse).collect(),
        None => Err(TargetError(list.to_owned())),
    }
}

/// Refuses a number that is no complete address: the resolver would take 192.168.9 for 192.168.0.9
///
/// [`Target`] itself accepts it, because a state may have stored one.
///
/// # Errors
///
/// With the first of these peers.
pub fn check_peers(peers: &[Target]) -> Result<(), IncompleteAddress> {
    let is_number = |peer: &&Target| peer.host.chars().all(|c| c.is_ascii_digit() || c == '.');
    let mut numbers = peers.iter().filter(is_number);
    match numbers.find(|peer| peer.address(0).is_none()) {
        Some(peer) => Err(IncompleteAddress(peer.clone())),
        None => Ok(()),
    }
}

/// A peer has only digits and dots, but is no address
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid peer \"{0}\": an IPv4 address has four numbers from 0 to 255, without leading zeros")]
pub struct IncompleteAddress(Target);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_have_commas_or_white_space() {
        let expected = ["a".parse().unwrap(), "[::1]:7000".parse().unwrap()];
        for list in [
            "a,[::1]:7000",
            "a [::1]:7000",
            "\u{feff}a\r\n[::1]:7000\r",
            "a, [::1]:7000,",
        ] {
            assert_eq!(peer_list(list).unwrap(), expected, "{list:?}");
        }
        for list in ["", " ,", "a;b"] {
            assert!(peer_list(list).is_err(), "{list:?}");
        }
    }

    #[test]
    fn refuses_numbers_that_are_no_address() {
        let check = |list| check_peers(&peer_list(list).unwrap());
        assert_eq!(check("192.168.9.1:7000 1host ::1 10.example"), Ok(()));
        for list in ["192.168.9", "a 6783", "010.0.0.1", "10.0.0.256:7000"] {
            assert!(check(list).is_err(), "{list}");
        }
    }
}
