//! Conversion of copies to action lists.
//!
//! The order isolates the tags and tunnel of one copy from another: first the frame's peer tags are removed, then
//! follow local outputs, copies for the TAP (push tags, output, pop tags), and finally tunnels, since a tunnel
//! stays set.

use model::{ShortId, Vni};
use openvswitch_sys::{Action, PortNo, SetTunnel, Tag};

use super::cookie::Cookie;
use super::ingress::Ingress;
use crate::Tunnel;

/// Destinations of the copies of a frame
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Number of peer tags of the received frame
    pub(super) pops: usize,
    pub(super) local: Vec<PortNo>,
    /// Copies for the sleeve: TAP and tags
    pub(super) sleeve: Vec<(PortNo, PeerTag)>,
    pub(super) tunnels: Vec<TunnelCopy>,
    /// Actions of an earlier process, which replace the copies for the sleeve and the tunnels
    pub(super) held: Option<Vec<Action>>,
}

/// Peers in the tags of a copy for the TAP
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PeerTag {
    /// Frame of this host, with its destination
    Own(ShortId),
    /// Relayed frame
    Relayed(Vni),
}

impl PeerTag {
    /// Returns the tags for this VNI
    pub(super) fn new(vni: Vni, own: ShortId) -> Self {
        if vni.source() == own {
            Self::Own(vni.destination())
        } else {
            Self::Relayed(vni)
        }
    }

    fn push(self, port: PortNo, list: &mut Vec<Action>) {
        match self {
            Self::Own(destination) => list.extend([
                Action::PushVlan(Tag::dot1q(destination.value())),
                Action::Output(port),
                Action::PopVlan,
            ]),
            Self::Relayed(vni) => list.extend([
                Action::PushVlan(Tag::dot1q(vni.source().value())),
                Action::PushVlan(Tag::dot1ad(vni.destination().value())),
                Action::Output(port),
                Action::PopVlan,
                Action::PopVlan,
            ]),
        }
    }
}

#[derive(Debug)]
pub(super) struct TunnelCopy {
    pub(super) vni: Vni,
    pub(super) tunnel: Tunnel,
    /// Cookie and netlink port id for frames that are too long; `None` if all frames fit
    pub(super) too_long: Option<(Cookie, u32)>,
}

impl TunnelCopy {
    fn push(&self, list: &mut Vec<Action>) {
        let Tunnel {
            port,
            local,
            remote,
            mtu,
            csum,
        } = self.tunnel;
        let set = SetTunnel::unfragmented(u32::from(self.vni).into(), local, remote, csum);
        let send = [Action::SetTunnel(set), Action::Output(port)];
        match self.too_long {
            None => list.extend(send),
            Some((cookie, pid)) => list.push(Action::CheckPktLen {
                max: mtu.saturating_add(ETHERNET),
                greater: self.oversize(cookie, pid, set),
                less_equal: send.into(),
            }),
        }
    }

    /// Returns the actions for a frame that is too long for the path
    fn oversize(&self, cookie: Cookie, pid: u32, usual: SetTunnel) -> Vec<Action> {
        let mut actions = vec![Action::Userspace {
            pid,
            cookie: cookie.into(),
        }];
        if !cookie.flooded {
            // weaved may be stopped. The VXLAN device turns a packet that exceeds its route into an ICMP error, and
            // receives that with the same VNI. With the VNI of replies, their flows take the error to the sender.
            let reverse = Vni::new(self.vni.destination(), self.vni.source());
            let check = SetTunnel {
                id: u32::from(reverse).into(),
                ttl: LENGTH_CHECK_TTL,
                dont_fragment: false,
                ..usual
            };
            actions.extend([Action::SetTunnel(check), Action::Output(self.tunnel.port)]);
        }
        actions
    }
}

impl Copies {
    /// Returns no copies of a frame with this origin
    pub(super) fn of(from: &Ingress) -> Self {
        Self {
            pops: from.way.tag_count(),
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.local.is_empty() && self.sleeve.is_empty() && self.tunnels.is_empty() && self.held.is_none()
    }

    /// Converts the copies to action lists that the kernel accepts; nearly always one
    pub(super) fn lists(&self) -> Vec<Vec<Action>> {
        let mut lists = vec![];
        let mut list = Pending::new(self.pops);
        for port in &self.local {
            list.room(OUTPUT, &mut lists);
            list.actions.push(Action::Output(*port));
        }
        if let Some(held) = &self.held {
            list.actions.extend_from_slice(held);
            list.finish(&mut lists);
            return lists;
        }
        for (port, tag) in &self.sleeve {
            list.room(TAP_COPY, &mut lists);
            tag.push(*port, &mut list.actions);
        }
        for copy in &self.tunnels {
            list.room(TUNNEL_COPY, &mut lists);
            copy.push(&mut list.actions);
        }
        list.finish(&mut lists);
        lists
    }
}

/// Incomplete action list and its size
struct Pending {
    pops: usize,
    actions: Vec<Action>,
    bytes: usize,
}

impl Pending {
    fn new(pops: usize) -> Self {
        Self {
            pops,
            actions: vec![Action::PopVlan; pops],
            bytes: 0,
        }
    }

    /// Starts another list if this one has no room for the bytes
    fn room(&mut self, bytes: usize, lists: &mut Vec<Vec<Action>>) {
        if self.bytes.saturating_add(bytes) > LIST {
            std::mem::replace(self, Self::new(self.pops)).finish(lists);
        }
        self.bytes = self.bytes.saturating_add(bytes);
    }

    fn finish(mut self, lists: &mut Vec<Vec<Action>>) {
        while self.actions.last() == Some(&Action::PopVlan) {
            self.actions.pop();
        }
        lists.push(self.actions);
    }
}

/// Bytes of an Ethernet header: path MTUs exclude it, `check_pkt_len` includes it
const ETHERNET: u16 = 14;

/// TTL by which the packet filter knows and drops a copy that the VXLAN device has not answered
const LENGTH_CHECK_TTL: u8 = 1;

/// Maximum bytes of actions in a list. The kernel accepts 32 KiB in its own format (`MAX_ACTIONS_BUFSIZE`), which
/// is no longer than the netlink format that is counted here.
const LIST: usize = 24 << 10;
/// Bytes of an output action
const OUTPUT: usize = 8;
/// Bytes of pushing two tags, an output, and popping two tags
const TAP_COPY: usize = 2 * 8 + OUTPUT + 2 * 4;
/// Maximum bytes of a tunnel copy with its length check
const TUNNEL_COPY: usize = 128;

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

    use super::*;

    fn id(value: u16) -> ShortId {
        ShortId::truncated(value)
    }

    fn copies(tunnels: u16, outer: IpAddr) -> Copies {
        let tunnel = Tunnel {
            port: PortNo(1),
            local: outer,
            remote: outer,
            mtu: 1400,
            csum: true,
        };
        Copies {
            pops: 1,
            local: vec![PortNo(5); usize::from(tunnels)],
            sleeve: vec![(PortNo(2), PeerTag::Own(id(9))); usize::from(tunnels)],
            tunnels: (0..tunnels)
                .map(|n| TunnelCopy {
                    vni: Vni::new(id(1), id(n)),
                    tunnel,
                    too_long: Some((
                        Cookie {
                            vni: Vni::new(id(1), id(n)),
                            hop: id(n),
                            flooded: true,
                        },
                        7,
                    )),
                })
                .collect(),
            held: None,
        }
    }

    #[test]
    fn splits_lists_that_are_too_long_for_the_kernel() {
        for outer in [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()] {
            assert_eq!(copies(20, outer).lists().len(), 1);
            let lists = copies(1000, outer).lists();
            assert!(lists.len() > 4);
            for list in &lists {
                assert_eq!(
                    list.first(),
                    Some(&Action::PopVlan),
                    "each list starts with the received frame"
                );
                assert!(Action::encode_all(list).len() <= LIST + 16);
            }
            let count =
                |wanted: fn(&Action) -> bool| lists.iter().flatten().filter(|action| wanted(action)).count();
            assert_eq!(count(|action| matches!(action, Action::CheckPktLen { .. })), 1000);
            assert_eq!(count(|action| *action == Action::Output(PortNo(5))), 1000);
            assert_eq!(count(|action| *action == Action::Output(PortNo(2))), 1000);
        }
    }

    #[test]
    fn no_copies_make_an_empty_list() {
        let copies = Copies {
            pops: 2,
            ..Copies::default()
        };
        assert_eq!(copies.lists(), [vec![]]);
    }
}
