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

/// The selectors of the policies that transform or block UDP over IPv4
#[derive(Debug, Clone, Default)]
pub struct IpsecPolicies(Vec<Selector>);

impl IpsecPolicies {
    /// Reads those of the calling thread's namespace; blocks
    pub fn read() -> io::Result<Self> {
        let mut selectors = Vec::new();
        match dump_policies(|policy| selectors.extend(selector(policy))) {
            // The kernel has no IPsec.
            Err(error) if error.raw_os_error() == Some(libc::EPROTONOSUPPORT) => Ok(Self::default()),
            dumped => dumped.map(|()| Self(selectors)),
        }
    }

    /// Returns true if there is no such policy
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a policy selects datagrams from any port of this source to this destination
    pub fn cover(&self, source: Ipv4Addr, destination: SocketAddrV4) -> bool {
        let has_prefix = |address: Ipv4Addr, prefix: Ipv4Addr, length: u8| {
            (address.to_bits() ^ prefix.to_bits()).leading_zeros() >= length.into()
        };
        self.0.iter().any(|selector| {
            has_prefix(source, selector.saddr.to_ipv4(), selector.prefixlen_s)
                && has_prefix(*destination.ip(), selector.daddr.to_ipv4(), selector.prefixlen_d)
                && (destination.port() ^ selector.dport) & selector.dport_mask == 0
        })
    }
}

fn selector(policy: &[u8]) -> Option<Selector> {
    let info = UserPolicyInfo::parse(policy).ok()?;
    let has = |kind| attribute(policy.get(XFRM_USER_POLICY_INFO_LEN..).unwrap_or_default(), kind).is_some();
    let has_effect = has(XFRMA_TMPL) || info.action == XFRM_POLICY_BLOCK;
    // Higher directions are those of forwarded packets and of single sockets. A policy of an xfrm interface selects
    // only what is routed through that device, which is no card.
    let is_for_host = info.direction < XFRM_POLICY_FWD && !has(XFRMA_IF_ID);
    let is_for_udp = i32::from(info.selector.family) == libc::AF_INET
        && [0, libc::IPPROTO_UDP].contains(&info.selector.proto.into());
    let is_foreign = SourcePolicy::decode(policy).is_none();
    (has_effect && is_for_host && is_for_udp && is_foreign).then_some(info.selector)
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
                assert!(!policies.cover([10, 0, 0, 2].into(), destination), "{policy}");
            }
        });
    }
}
