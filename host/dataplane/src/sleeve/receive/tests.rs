use std::collections::BTreeMap;
use std::net::UdpSocket;

use api::DropReason;
use control::Ends;
use fallback_sleeve::fragment::FragmentHeader;
use fallback_sleeve::{Sealer, Suite};
use model::{PathKind, ShortId};

use super::*;
use crate::sleeve::testing::{Loopback, OWN, peer};

const KEY: [u8; 32] = [9; 32];

impl ReceiveThread {
    fn of(loopback: &Loopback) -> Self {
        Self::new(loopback.wire.clone(), false, 1 << 20)
    }

    /// Receives waiting datagrams; returns the number of drops by reason so far
    fn receive(&mut self) -> BTreeMap<DropReason, u64> {
        while self.batch(&mut [RecvMeta::default(); BATCH]).is_ok() {}
        let shared = &self.wire.shared;
        let mut drops = shared.drops.by_reason();
        drops.extend(shared.switch_drops.by_reason());
        drops.extend(shared.heartbeat_drops.by_reason(PathKind::Sleeve));
        drops
    }
}

fn session(remote: SocketAddr) -> Arc<Session> {
    let ends = Ends { local: None, remote };
    Arc::new(Session::new(peer(2), ends, 1400))
}

fn datagram(sealer: &Sealer, kind: Kind) -> Vec<u8> {
    let inner = InnerHeader {
        flags: 0,
        vni: Vni::new(ShortId::truncated(2), OWN),
    };
    let mut datagram = vec![2; sealer.room().total() + 60];
    sealer.seal_in_place(kind, inner, &mut datagram).unwrap();
    datagram
}

/// Receives one datagram of each kind, sent by `from` in a session whose neighbor is at `remote`; returns the drops
fn drops(suite: Suite, from: &UdpSocket, remote: SocketAddr) -> BTreeMap<DropReason, u64> {
    let loopback = Loopback::new();
    let mut receiver = ReceiveThread::of(&loopback);
    let id = SessionId::new(3, 7);
    receiver.change(SessionChange::Start(
        Opener::new(id, suite, &KEY),
        session(remote),
    ));
    let sealer = Sealer::new(id, suite, &KEY);
    for kind in [Kind::Data, Kind::Fragment, Kind::Control] {
        from.send_to(&datagram(&sealer, kind), loopback.address).unwrap();
    }
    receiver.receive()
}

#[test]
fn accepts_unsealed_frames_only_from_the_proved_address_of_the_neighbor() {
    let socket = || UdpSocket::bind("127.0.0.1:0").unwrap();
    let (neighbor, stranger) = (socket(), socket());
    let remote = neighbor.local_addr().unwrap();
    let accepted = BTreeMap::from([
        (DropReason::SleeveHeartbeatUnknownPeer, 1),
        (DropReason::SleeveFragment, 1),
        (DropReason::SwitchUnknownSource, 1),
    ]);
    assert_eq!(drops(Suite::Clear, &neighbor, remote), accepted);
    assert_eq!(
        drops(Suite::Clear, &stranger, remote),
        BTreeMap::from([
            (DropReason::SleeveHeartbeatUnknownPeer, 1),
            (DropReason::SleeveUnprovedAddress, 2),
        ])
    );
    assert_eq!(
        drops(Suite::Aes256Gcm, &stranger, remote),
        accepted,
        "a key is proof enough"
    );
}

#[test]
fn receives_the_old_and_the_new_session_of_a_neighbor_until_the_old_one_ends() {
    let loopback = Loopback::new();
    let mut receiver = ReceiveThread::of(&loopback);
    let neighbor = UdpSocket::bind("127.0.0.1:0").unwrap();
    let session = session(neighbor.local_addr().unwrap());
    let suite = Suite::Aes256Gcm;
    let [old, new] = [7, 8].map(|generation| SessionId::new(3, generation));
    for id in [old, new] {
        let opener = Opener::new(id, suite, &KEY);
        receiver.change(SessionChange::Start(opener, Arc::clone(&session)));
    }
    let sealers = [old, new].map(|id| Sealer::new(id, suite, &KEY));
    let send_both = || {
        for sealer in &sealers {
            let datagram = datagram(sealer, Kind::Data);
            neighbor.send_to(&datagram, loopback.address).unwrap();
        }
    };

    send_both();
    let accepted = |count| (DropReason::SwitchUnknownSource, count);
    assert_eq!(receiver.receive(), BTreeMap::from([accepted(2)]));

    receiver.change(SessionChange::Stop(old));
    send_both();
    let unknown = (DropReason::SleeveUnknownSession, 1);
    assert_eq!(receiver.receive(), BTreeMap::from([accepted(3), unknown]));
}

#[test]
fn drops_and_counts_an_incomplete_frame_without_further_datagrams() {
    let mut receiver = ReceiveThread::of(&Loopback::new());
    assert_eq!(receiver.timeout(), PollTimeout::from(TIMEOUT));
    let header = FragmentHeader {
        id: 1,
        offset: 0,
        length: 9000,
    };
    let fragment = [&header.emit()[..], &[1; 100]].concat();
    let begun = Instant::now();
    let inserted = receiver.incomplete.insert(3, Vni::truncated(7), &fragment, begun);
    assert_eq!(inserted, Ok(None));
    assert_eq!(receiver.timeout(), PollTimeout::from(REASSEMBLY_TIMEOUT));
    while !receiver.incomplete.is_empty() {
        receiver.expire_fragments();
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(begun.elapsed() >= Reassembler::TIMEOUT);
    receiver.expire_fragments();
    let counted = receiver.wire.shared.drops.by_reason();
    assert_eq!(counted.get(&DropReason::SleeveFragment), Some(&1));
}
