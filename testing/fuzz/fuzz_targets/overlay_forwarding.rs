//! Frames between a TAP and the sleeve: where they go, and which stations and groups are learned of them.
#![no_main]

use std::sync::{Arc, LazyLock};

use fuzz::Chain;
use model::fuzz::Input;
use model::{Mac, PathKind, Vni};
use overlay::steering::{Memberships, is_steered_group, steered_group_of};
use overlay::{Forwarding, Inject, MacTable, Mode, Neighbor};
use path::vlan::{PeerTags, Tags};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    static FORWARDINGS: LazyLock<[Forwarding<u8>; 2]> =
        LazyLock::new(|| [Mode::Tagged, Mode::Bridge].map(forwarding));
    let mut input = Input::new(bytes);
    let forwarding = &FORWARDINGS[usize::from(input.byte() & 1)];
    let macs = MacTable::new(64, 1);
    let mut tick = 1;
    let mut port = Memberships::default();
    let now = std::time::Instant::now();
    while !input.is_empty() {
        let op = input.byte();
        let frame = input.piece();
        port.observe(frame, now);
        assert!(
            port.groups(now)
                .into_iter()
                .flatten()
                .chain(steered_group_of(frame))
                .all(is_steered_group)
        );
        let (Some(dst), Some(src)) = (mac(frame, 0), mac(frame, 6)) else {
            continue;
        };
        let own = forwarding.own_short_id();
        let sent = |vni: Vni, _session: &u8| assert!(vni.destination() != own, "{vni:?} goes to ourselves");
        if op & 1 == 0 {
            let _dropped = match PeerTags::parse(frame) {
                Some(tags) if forwarding.mode() == Mode::Tagged => forwarding.egress_tagged(tags, |_, _| {}),
                _ => forwarding.egress_bridge(&macs, src, dst, tick, sent),
            };
        } else {
            let vni = Vni::truncated(input.u32());
            let from = Chain::name(u16::from(op >> 4));
            let injected = forwarding.ingress(&macs, vni, from, src, dst, tick, |_, _| {});
            if let Ok(Inject::Tagged(tags)) = injected {
                assert!(!Tags::from(tags).as_bytes().is_empty());
            }
        }
        if op & 2 != 0 {
            tick += 100;
            macs.expire(tick, 200);
        }
        assert!(macs.len() <= macs.capacity());
    }
});

fn forwarding(mode: Mode) -> Forwarding<u8> {
    let neighbors = [1, 2].map(|n| {
        let path = if n == 1 {
            PathKind::Fastdp
        } else {
            PathKind::Sleeve
        };
        let neighbor = Neighbor {
            session: n as u8,
            path: Some(path),
        };
        (Chain::name(n), neighbor)
    });
    Forwarding::new(mode, Arc::new(Chain::new()), neighbors)
}

fn mac(frame: &[u8], at: usize) -> Option<Mac> {
    let octets: [u8; 6] = frame.get(at..at + 6)?.try_into().ok()?;
    Some(Mac::new(octets))
}
