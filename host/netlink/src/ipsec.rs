//! The traffic that the IPsec policies of other programs cover.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use netlink_packet_xfrm::{
    Selector, UserPolicyInfo, XFRM_POLICY_BLOCK, XFRM_POLICY_FWD, XFRM_USER_POLICY_INFO_LEN,
};

use crate::messages::attribute;
use crate::xfrm::{SourcePolicy, dump_policies};

// `enum xfrm_attr_type_t` of linux/xfrm.h
const XFRMA_TMPL: u16 = 5;
const XFRMA_IF_ID: u16 = 31;

/// The policies that transform or block packets
#[derive(Debug, Clone, Default)]
pub struct IpsecPolicies {
    /// The selectors of those for the host's own UDP over IPv4
    of_datagrams: Vec<Selector>,
    /// True if there is one for any traffic
    has_any: bool,
}

impl IpsecPolicies {
    /// Reads those of the calling thread's namespace; blocks
    pub fn read() -> io::Result<Self> {
        let mut policies = Self::default();
        match dump_policies(|policy| policies.add(policy)) {
            // The kernel has no IPsec.
            Err(error) if error.raw_os_error() == Some(libc::EPROTONOSUPPORT) => Ok(Self::default()),
            dumped => dumped.map(|()| policies),
        }
    }

    /// Returns true if there is no such policy for the host's own UDP over IPv4
    pub const fn is_empty(&self) -> bool {
        self.of_datagrams.is_empty()
    }

    /// Returns true if there is one that may apply to forwarded packets
    pub const fn may_cover_forwarded(&self) -> bool {
        self.has_any
    }

    /// Returns true if a policy selects datagrams from any port of this source to this destination
    pub fn cover(&self, source: Ipv4Addr, destination: SocketAddrV4) -> bool {
        let has_prefix = |address: Ipv4Addr, prefix: Ipv4Addr, length: u8| {
            (address.to_bits() ^ prefix.to_bits()).leading_zeros() >= length.into()
        };
        self.of_datagrams.iter().any(|selector| {
            has_prefix(source, selector.saddr.to_ipv4(), selector.prefixlen_s)
                && has_prefix(*destination.ip(), selector.daddr.to_ipv4(), selector.prefixlen_d)
                && (destination.port() ^ selector.dport) & selector.dport_mask == 0
        })
    }

    fn add(&mut self, policy: &[u8]) {
        let Ok(info) = UserPolicyInfo::parse(policy) else {
            return;
        };
        let has =
            |kind| attribute(policy.get(XFRM_USER_POLICY_INFO_LEN..).unwrap_or_default(), kind).is_some();
        let has_effect = has(XFRMA_TMPL) || info.action == XFRM_POLICY_BLOCK;
        // Higher directions are those of single sockets. A policy of an xfrm interface selects only what is routed
        // through that device, which is no card.
        let is_for_cards = info.direction <= XFRM_POLICY_FWD && !has(XFRMA_IF_ID);
        if !has_effect || !is_for_cards || SourcePolicy::decode(policy).is_some() {
            return;
        }
        self.has_any = true;
        let is_for_udp = i32::from(info.selector.family) == libc::AF_INET
            && [0, libc::IPPROTO_UDP].contains(&info.selector.proto.into());
        if is_for_udp && info.direction < XFRM_POLICY_FWD {
            self.of_datagrams.push(info.selector);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn covers_only_what_a_foreign_policy_transforms() {
        testkit::isolated(|| async {
            let own = SourcePolicy {
                port: 6784,
                source: Ipv4Addr::UNSPECIFIED.into(),
            };
            own.add().unwrap();
            assert!(!IpsecPolicies::read().unwrap().may_cover_forwarded());
            let cases = [
                ("dir out tmpl proto esp", true),
                ("proto udp dport 6784 dir in tmpl proto esp", true),
                ("proto udp sport 40000 dir out tmpl proto esp", true),
                ("dir out action block", true),
                ("proto udp dport 4789 dir out tmpl proto esp", false),
                ("proto tcp dir out tmpl proto esp", false),
                ("dir out if_id 7 tmpl proto esp", false),
                ("dir out", false),
            ];
            for (subnet, (policy, is_covered)) in (1..).zip(cases) {
                let line = format!("xfrm policy add src 10.0.0.1 dst 10.0.{subnet}.0/24 {policy}");
                assert!(
                    Command::new("ip")
                        .args(line.split(' '))
                        .status()
                        .unwrap()
                        .success()
                );
                let policies = IpsecPolicies::read().unwrap();
                let destination = SocketAddrV4::new(Ipv4Addr::new(10, 0, subnet, 9), 6784);
                assert_eq!(
                    policies.cover([10, 0, 0, 1].into(), destination),
                    is_covered,
                    "{policy}"
                );
                assert!(policies.may_cover_forwarded());
                assert!(!policies.cover([10, 0, 0, 2].into(), destination), "{policy}");
            }
        });
    }
}
