//! User data of upcalls for frames that are too long for their path.

use model::{ShortId, Vni};

/// User data of an upcall for a frame that is too long for its path
///
/// ```text
///  63            48 47       37  36     35        24 23                   0
/// +----------------+-----------+-------+------------+----------------------+
/// |     0x4d54     |     0     | flood | next hop   |          VNI         |
/// +----------------+-----------+-------+------------+----------------------+
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cookie {
    pub(super) vni: Vni,
    pub(super) hop: ShortId,
    pub(super) flooded: bool,
}

impl From<Cookie> for u64 {
    fn from(cookie: Cookie) -> Self {
        MARK << 48
            | Self::from(cookie.flooded) << 36
            | Self::from(cookie.hop.value()) << 24
            | Self::from(u32::from(cookie.vni))
    }
}

impl Cookie {
    pub(super) fn parse(bits: u64) -> Option<Self> {
        (bits >> 37 == MARK << 11).then(|| Self {
            vni: Vni::truncated(bits as u32),
            hop: ShortId::truncated((bits >> 24) as u16),
            flooded: bits >> 36 & 1 == 1,
        })
    }
}

/// ASCII "MT"
const MARK: u64 = 0x4d54;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn cookie_round_trips(source in 0..4096u16, dest in 0..4096u16, hop in 0..4096u16, flooded: bool) {
            let id = ShortId::truncated;
            let cookie = Cookie { vni: Vni::new(id(source), id(dest)), hop: id(hop), flooded };
            prop_assert_eq!(Cookie::parse(cookie.into()), Some(cookie));
        }

        #[test]
        fn rejects_other_cookies(bits: u64) {
            prop_assume!(bits >> 48 != MARK);
            prop_assert!(Cookie::parse(bits).is_none());
        }
    }
}
