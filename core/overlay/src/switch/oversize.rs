//! Frames that are too long for a VXLAN path.
//!
//! The flow sends such a frame to weaved with a [`Cookie`] that contains its destination. The daemon replies with
//! an ICMP "too big" if possible (`path::too_big` creates it), otherwise the sleeve carries the frame in
//! fragments. Multicast frames never get a reply, nor do frames that were flooded because their destination is
//! unknown: one narrow path would limit all of them.

use std::time::Instant;

use model::{Mac, Vni, bump};
use openvswitch_sys::{Action, PortNo};

use super::actions::{Copies, PeerTag};
use super::cookie::Cookie;
use super::limit::Source;
use super::{Place, Switch};
use crate::{DropReason, Path};

/// Actions for a frame that is too long for its path
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Oversize {
    /// Longest IP packet that fits the path
    pub mtu: u16,
    /// Actions for the ICMP "too big", if one may be sent
    pub reply: Option<Vec<Action>>,
    /// Actions for the frame itself through the sleeve, if there is one: for frames that may be fragmented, and for
    /// those without a reply
    pub fragment: Option<Vec<Action>>,
}

impl Switch {
    /// Returns true if [`Switch::oversize`] handles an `Action` upcall with this user data
    pub fn is_oversize(cookie: u64) -> bool {
        Cookie::parse(cookie).is_some()
    }

    /// Decides the actions for a frame that a flow sent up because of its length
    ///
    /// `in_port`, `dst` and `cookie` must come from the upcall; its other fields show the frame after changes by
    /// the flow.
    pub fn oversize(
        &mut self,
        in_port: PortNo,
        dst: Mac,
        cookie: u64,
        now: Instant,
    ) -> Result<Oversize, DropReason> {
        bump(&mut self.counters.oversize);
        let outcome = self.oversize_outcome(in_port, dst, cookie, now);
        if let Err(reason) = outcome {
            self.counters.drops.count(reason);
        }
        outcome
    }

    fn oversize_outcome(
        &mut self,
        in_port: PortNo,
        dst: Mac,
        cookie: u64,
        now: Instant,
    ) -> Result<Oversize, DropReason> {
        let Cookie { vni, hop, flooded } = Cookie::parse(cookie).ok_or(DropReason::BadTag)?;
        let state = &self.state;
        let own = state.routes.own_short_id();
        let place = if vni.source() == own {
            Place::Port(in_port)
        } else {
            Place::Peer(vni.source())
        };
        if !self.limits.take(Source::Oversize(place), now) {
            return Err(DropReason::RateLimited);
        }
        let path = state.routes.peer(hop).and_then(|peer| state.paths.get(&peer));
        let mtu = match path {
            Some(Path::Fastdp(tunnel)) => Some(tunnel.mtu),
            // The flow is being replaced: this frame takes the new path.
            Some(Path::Sleeve) | None => None,
        };
        let fragment = state.tap.map(|tap| {
            let copies = Copies {
                sleeve: vec![(tap, PeerTag::new(vni, own))],
                ..Copies::default()
            };
            copies.lists().concat()
        });
        let reply = match place {
            _ if flooded || dst.is_group() || mtu.is_none() => None,
            Place::Port(port) => state.is_local(port).then(|| vec![Action::Output(port)]),
            Place::Peer(_) => {
                let reverse = Vni::new(vni.destination(), vni.source());
                let mut copies = Copies::default();
                let sent = state.to_peer(reverse, None, &mut copies);
                sent.ok().map(|_hop| copies.lists().concat())
            }
        };
        if reply.is_none() && fragment.is_none() {
            return Err(DropReason::NoPath);
        }
        Ok(Oversize {
            mtu: mtu.unwrap_or(state.mtu),
            reply,
            fragment,
        })
    }
}
