use std::net::{Ipv4Addr, SocketAddr};

use control::Ends;

use super::*;
use crate::sleeve::testing::peer;

fn session(number: u8) -> Arc<Session> {
    let ends = Ends {
        local: None,
        remote: SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 1),
    };
    Arc::new(Session::new(peer(number), ends, 1400))
}

fn frame(len: usize) -> Frame<&'static [u8]> {
    static ZEROS: [u8; MAX_BYTES] = [0; MAX_BYTES];
    Frame {
        vni: Vni::truncated(0),
        vnet: VnetHeader::default(),
        bytes: &ZEROS[..len],
        strip: 0,
    }
}

#[test]
fn drops_only_frames_that_are_too_old() {
    let (mut held, session, now) = (Held::default(), session(1), Instant::now());
    assert!(held.push(&session, frame(10), now));
    assert!(held.push(&session, frame(10), now + MAX_AGE / 2));
    assert_eq!(held.expire(now + MAX_AGE / 2), 0);
    assert!(held.is_waiting());
    assert_eq!(held.expire(now + MAX_AGE), 1);
    assert!(held.push(&session, frame(10), now + MAX_AGE));
    assert_eq!(held.take(&session).len(), 2);
    assert!(!held.is_waiting());
}

#[test]
fn memory_is_limited_and_returned() {
    let (mut held, now) = (Held::default(), Instant::now());
    let (one, two) = (session(1), session(2));
    assert!(held.push(&one, frame(MAX_BYTES / 2), now));
    assert!(held.push(&two, frame(MAX_BYTES / 2), now));
    assert!(!held.push(&one, frame(1), now));
    assert_eq!(held.take(&two).len(), 1);
    assert!(held.push(&one, frame(1), now));
    held.expire(now + MAX_AGE);
    drop(one);
    held.expire(now + MAX_AGE);
    assert!(held.is_empty(), "the neighbor was removed");
}
