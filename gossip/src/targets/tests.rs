use std::collections::BTreeSet;

use rand::SeedableRng;

use super::discovery::MAX_ENTRIES;
use super::*;
use crate::records::PeerRecord;
use crate::records::tests::{name, record};

#[test]
fn a_target_whose_peer_is_connected_is_not_dialed() {
    let mut targets = Dials::new(2);
    targets.set(&["192.0.2.1:6783"]);
    let dials = targets.due();
    assert_eq!(dials.len(), 1);
    let conn = ConnId(0);
    assert!(targets.inner.dialed(dials[0].0, Ok(conn), targets.now));
    targets.up(conn, 1, "192.0.2.1:6783");

    // The operator names another address of the same peer.
    targets.set(&["host1"]);
    let dials = targets.due();
    assert_eq!(dials[0].1.host, "host1");
    targets.inner.dialed(dials[0].0, Ok(ConnId(1)), targets.now);
    targets.inner.identified(ConnId(1), name(1), targets.now);
    targets.pass(60);
    assert!(targets.due().is_empty());

    // Both are dialed after the loss of the peer, one after the other.
    targets.connected.clear();
    targets.inner.lost(name(1), "gone", false, targets.now);
    assert_eq!(targets.due().len(), 1);
}

#[test]
fn an_address_without_port_matches_the_default_port() {
    let mut targets = Dials::new(2);
    targets.up(ConnId(0), 1, "192.0.2.1:6783");
    targets.set(&["192.0.2.1"]);
    targets
        .inner
        .up(ConnId(0), name(1), "192.0.2.1:6783".parse().unwrap(), targets.now);
    targets.pass(60);
    assert!(targets.due().is_empty());
}

#[test]
fn dials_discovered_peers_and_the_higher_name_waits() {
    let delay = |us: u16| {
        let mut targets = Dials::new(us);
        targets.discover(&[(5, "192.0.2.5:6783")]);
        targets.inner.timeout().unwrap() - targets.now
    };
    let courtesy = Timers::default().courtesy;
    assert!(delay(1) < Duration::from_millis(100));
    assert!(delay(9) >= courtesy);
}

#[test]
fn one_address_of_a_peer_is_dialed_at_a_time() {
    let mut targets = Dials::new(1);
    targets.discover(&[(5, "192.0.2.5:6783"), (5, "198.51.100.5:6783")]);
    targets.pass(1);
    let first = targets.due();
    assert_eq!(first.len(), 1);
    assert!(targets.due().is_empty());
    targets
        .inner
        .dialed(first[0].0, Err("no route to host".into()), targets.now);
    targets.pass(1);
    assert!(!targets.due().is_empty());
}

#[test]
fn one_address_of_each_ip_version_is_dialed_at_a_time() {
    let mut targets = Dials::new(1);
    let v4 = [(5, "192.0.2.5:6783"), (5, "198.51.100.5:6783")];
    let v6 = [(5, "[2001:db8::5]:6783"), (5, "[2001:db8::6]:6783")];
    targets.discover(&[v4, v6].concat());
    targets.pass(1);
    let dials = targets.due();
    let versions: BTreeSet<bool> = dials
        .iter()
        .map(|(_, target)| target.host.contains(':'))
        .collect();
    assert_eq!((dials.len(), versions.len()), (2, 2));
    assert!(targets.due().is_empty());
}

#[test]
fn forgets_unlisted_addresses_unless_they_once_worked() {
    let mut targets = Dials::new(1);
    targets.discover(&[(5, "192.0.2.5:6783"), (6, "192.0.2.6:6783")]);
    targets.connected.insert(name(5));
    targets
        .inner
        .up(ConnId(0), name(5), "192.0.2.5:6783".parse().unwrap(), targets.now);
    targets.connected.clear();
    targets.inner.lost(name(5), "gone", false, targets.now);
    targets.discover(&[]);
    let left = |targets: &Dials| targets.inner.iter().count();
    assert_eq!(left(&targets), 1);
    targets.pass(3601);
    targets.discover(&[]);
    assert_eq!(left(&targets), 0);

    targets.discover(&[(5, "192.0.2.5:6783")]);
    targets
        .inner
        .up(ConnId(0), name(5), "192.0.2.5:6783".parse().unwrap(), targets.now);
    targets
        .inner
        .lost(name(5), "the peer has left", false, targets.now);
    targets.inner.remove_addresses_of(name(5));
    assert_eq!(left(&targets), 0);
}

#[test]
fn does_not_redial_the_peer_of_a_removed_target() {
    let mut targets = Dials::new(2);
    targets.set(&["host1"]);
    let dials = targets.due();
    targets.inner.dialed(dials[0].0, Ok(ConnId(0)), targets.now);
    targets.up(ConnId(0), 1, "192.0.2.1:6783");
    targets.discover(&[(1, "192.0.2.1:6783")]);
    targets.inner.forget(&["host1".parse().unwrap()]);
    targets.pass(60);

    targets.connected.clear();
    targets.inner.lost(name(1), "gone", false, targets.now);
    // A dial may be in progress when the record is removed.
    let dials = targets.due();
    targets.discover(&[]);
    for (dial, _) in dials {
        targets.inner.dialed(dial, Err("no answer".into()), targets.now);
    }
    targets.pass(60);
    assert_eq!(targets.due(), []);
    assert_eq!(targets.inner.timeout(), None);

    targets.set(&["host1"]);
    assert_eq!(targets.due().len(), 1, "the target was added again");
}

#[test]
fn does_not_dial_addresses_with_another_meaning_here() {
    let mut targets = Dials::new(1);
    targets.discover(&[
        (5, "127.0.0.1:6783"),
        (5, "0.0.0.0:6783"),
        (5, "224.0.0.1:6783"),
        (5, "[fe80::1]:6783"),
        (5, "192.0.2.1:0"),
        (5, "192.0.2.99:6783"),
    ]);
    assert_eq!(targets.inner.iter().count(), 0);
}

#[test]
fn a_network_change_shortens_every_delay() {
    let mut targets = Dials::new(1);
    targets.set(&["192.0.2.1"]);
    for _ in 0..9 {
        let dials = targets.due();
        targets
            .inner
            .dialed(dials[0].0, Err("no route to host".into()), targets.now);
        targets.now = targets.inner.timeout().unwrap();
    }
    let dials = targets.due();
    targets
        .inner
        .dialed(dials[0].0, Err("no route to host".into()), targets.now);
    assert!(targets.inner.timeout().unwrap() > targets.now + Duration::from_secs(5));
    targets.inner.dial_soon(targets.now);
    targets.pass(1);
    assert_eq!(targets.due().len(), 1);
}

#[test]
fn a_dial_times_out_and_its_late_result_is_ignored() {
    let mut targets = Dials::new(1);
    targets.set(&["192.0.2.1"]);
    let dials = targets.due();
    targets.pass(10);
    targets.due();
    assert!(!targets.inner.dialed(dials[0].0, Ok(ConnId(0)), targets.now));
}

#[test]
fn does_not_dial_at_the_connection_limit() {
    let mut targets = Dials::new(1);
    targets.limit = Some(3);
    targets.set(&["192.0.2.1"]);
    assert!(targets.due().is_empty());
    let (_, entry) = targets.inner.iter().next().unwrap();
    assert_eq!(entry.error.as_deref(), Some("connection limit reached (3)"));
}

#[test]
#[ignore = "slow"]
fn prefers_peers_with_common_neighbors_over_invented_ones() {
    let mut targets = Dials::new(1);
    let honest = (3000, "198.51.100.1:6783".to_owned());
    let invented = (0..16_000_u16).map(|n| {
        let [a, b] = n.to_be_bytes();
        (1000 + n / 16, format!("10.1.{a}.{b}:6783"))
    });
    let invented: Vec<(u16, String)> = invented.collect();
    targets.discover_all(invented.iter());
    for _second in 0..30 {
        targets.pass(1);
        targets.due();
    }
    targets.known.insert(name(honest.0));
    targets.discover_all(invented.iter().chain([&honest]));
    let mut dialed = vec![];
    for _second in 0..12 {
        targets.pass(1);
        dialed.extend(targets.due().into_iter().map(|(_, target)| target.to_string()));
    }
    assert!(dialed.contains(&honest.1), "{} others were dialed", dialed.len());
}

#[test]
fn dials_an_address_for_its_owner_even_if_a_connected_peer_lists_it() {
    let mut targets = Dials::new(9);
    targets.connected.insert(name(1));
    targets.discover(&[(1, "192.0.2.5:6783")]);
    targets.pass(1);
    assert!(targets.due().is_empty(), "it may be the peer's own address");

    let both = [(1, "192.0.2.5:6783"), (5, "192.0.2.5:6783")];
    targets.discover(&both);
    targets.pass(1);
    let dials = targets.due();
    assert_eq!(dials.len(), 1);

    // The connection proves the owner: the address is not dialed again for the other peer.
    targets.inner.dialed(dials[0].0, Ok(ConnId(1)), targets.now);
    targets.inner.identified(ConnId(1), name(1), targets.now);
    targets.discover(&both);
    targets.pass(60);
    assert!(targets.due().is_empty());
}

#[test]
fn invented_addresses_leave_room_for_those_of_others() {
    let mut targets = Dials::new(1);
    let invented = (0..4000_u16).flat_map(|n| {
        let [a, b] = n.to_be_bytes();
        (1..=16).map(move |port| (n + 2, format!("10.1.{a}.{b}:{port}")))
    });
    let mut all: Vec<(u16, String)> = invented.collect();
    targets.discover_all(all.iter());
    all.push((5000, "198.51.100.1:6783".to_owned()));
    targets.discover_all(all.iter());
    let honest = Target::from("198.51.100.1:6783".parse::<SocketAddr>().unwrap());
    assert!(targets.inner.iter().any(|(target, _)| target == honest));
    assert!(targets.inner.iter().count() <= MAX_ENTRIES);
}

/// Targets with a clock and a set of connected peers
struct Dials {
    inner: Targets,
    now: Instant,
    connected: BTreeSet<PeerName>,
    /// Peers with common neighbors
    known: BTreeSet<PeerName>,
    limit: Option<u32>,
}

impl Dials {
    fn new(us: u16) -> Self {
        Self {
            inner: Targets::new(name(us), 6783, Timers::default(), StdRng::seed_from_u64(1)),
            now: Instant::now(),
            connected: BTreeSet::new(),
            known: BTreeSet::new(),
            limit: None,
        }
    }

    fn set(&mut self, targets: &[&str]) {
        let targets = targets.iter().map(|target| target.parse().unwrap()).collect();
        self.inner.set(targets, false, self.now);
    }

    fn discover(&mut self, addresses: &[(u16, &str)]) {
        let addresses = addresses.iter().map(|(n, address)| (*n, (*address).to_owned()));
        self.discover_all(addresses.collect::<Vec<_>>().iter());
    }

    /// Adds the records of peers with all of their addresses
    fn discover_all<'a>(&mut self, addresses: impl Iterator<Item = &'a (u16, String)>) {
        let mut records: BTreeMap<u16, PeerRecord> = BTreeMap::new();
        for (n, address) in addresses {
            let record = records.entry(*n).or_insert_with(|| record(*n, 1, &[]));
            record.addresses.push(address.parse().unwrap());
        }
        let own = ["192.0.2.99:6783".parse().unwrap()];
        self.inner.discover(
            &own,
            records.values(),
            |peer| self.connected.contains(&peer),
            |_| false,
            self.now,
        );
    }

    fn up(&mut self, conn: ConnId, peer: u16, address: &str) {
        self.connected.insert(name(peer));
        self.inner
            .up(conn, name(peer), address.parse().unwrap(), self.now);
    }

    fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    fn due(&mut self) -> Vec<(DialId, Target)> {
        let is_up = |peer| self.connected.contains(&peer);
        let context = DialContext {
            needs_no_dial: &is_up,
            is_connected: &is_up,
            has_neighbors: !self.connected.is_empty(),
            common: &|peer| usize::from(self.known.contains(&peer)),
            limit: &|_| self.limit,
        };
        self.inner.due(&context, self.now)
    }
}
