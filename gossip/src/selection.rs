//! Selection of neighbors in a sparse mesh.
//!
//! In a full mesh, the cost of each host grows with the network. In a sparse mesh it does not: each peer connects to
//! its two neighbors on the ring of all names, which keeps the mesh in one piece, and to random peers until it has
//! [`DEGREE`] neighbors. It accepts up to [`MAX_DEGREE`], and sends others elsewhere. A random graph of degree 8
//! with 4096 peers has a diameter of 5 or 6, and stays connected if a third of its peers fail at once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::{Duration, Instant};

use model::{PeerName, later};
use rand::RngExt;
use rand::rngs::StdRng;

/// Number of neighbors that a peer of a sparse mesh seeks
pub const DEGREE: usize = 8;

/// Number that it seeks while a large network grows: later hosts select it, too, so all have twice as many on average
const EARLY_DEGREE: usize = 4;

/// Time without a new host after which a large network has stopped growing, more than two rounds of gossip
const GROWTH: Duration = Duration::from_secs(12);

/// Number of neighbors above which a peer of a sparse mesh sends others elsewhere
pub const MAX_DEGREE: usize = 16;

/// Maximum number of peers of a full mesh, if the operator chose none
const MAX_FULL: usize = 32;

/// Number of peers from which a sparse mesh is full again: fewer, so that one host that comes and goes changes nothing
const FULL_AGAIN: usize = 24;

/// Maximum time after the first connection in which a new host connects like one of a sparse mesh, while it does not
/// know how many others there are
const SETTLE: Duration = Duration::from_secs(1);

/// Interval between selections of random peers while there are too few neighbors: those that were selected need time to
/// answer, and other peers select this one
const PICK: Duration = Duration::from_secs(2);

/// Maximum number of peers that are remembered because they were sent elsewhere
const MAX_REDIRECTED: usize = 1024;

/// Choice between a connection of each peer to all others, and one to a few
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MeshMode {
    /// Full up to 32 peers, sparse above
    #[default]
    Auto,
    /// Each peer connects to all others
    Full,
    /// Each peer connects to at least eight others
    Sparse,
    /// Each peer connects to its two neighbors on the ring: a few hosts then have relays, for tests
    Ring,
}

/// Neighbors that this peer seeks
#[derive(Debug)]
pub(crate) struct Selection {
    us: PeerName,
    mode: MeshMode,
    is_sparse: bool,
    /// End of the time in which a new host learns about its network; none before it knows a peer
    settled_at: Option<Instant>,
    /// Number of peers at the last count
    count: usize,
    /// Time of its last increase beyond [`MAX_DEGREE`]
    grown_at: Option<Instant>,
    /// End of the growth of a large network, unless further hosts join
    grows_until: Option<Instant>,
    /// The number of peers has decided between a full mesh and a sparse one
    is_settled: bool,
    /// Peers before and after this one in the order of names
    ring: [Option<PeerName>; 2],
    /// Random peers to connect to
    picks: BTreeSet<PeerName>,
    /// Time of the next selection of random peers
    pick_at: Option<Instant>,
    /// Peers that were sent elsewhere and are not neighbors yet
    redirected: BTreeSet<PeerName>,
}

impl Selection {
    /// Creates the selection of a new peer; without discovery, the operator alone chooses the neighbors
    pub(crate) const fn new(us: PeerName, mode: MeshMode, discovery: bool) -> Self {
        let mode = if discovery { mode } else { MeshMode::Full };
        Self {
            us,
            mode,
            is_sparse: !matches!(mode, MeshMode::Full),
            settled_at: None,
            count: 0,
            grown_at: None,
            grows_until: None,
            is_settled: false,
            ring: [None; 2],
            picks: BTreeSet::new(),
            pick_at: None,
            redirected: BTreeSet::new(),
        }
    }

    pub(crate) const fn is_sparse(&self) -> bool {
        self.is_sparse
    }

    /// Returns true if the operator or the number of peers has chosen a sparse mesh
    pub(crate) const fn is_settled_sparse(&self) -> bool {
        matches!(self.mode, MeshMode::Sparse | MeshMode::Ring) || (self.is_sparse && self.is_settled)
    }

    /// Returns the number of neighbors that this peer seeks; it seeks those on the ring in any case
    pub(crate) const fn degree(&self) -> usize {
        if matches!(self.mode, MeshMode::Ring) {
            0
        } else if self.grows_until.is_some() {
            EARLY_DEGREE
        } else {
            DEGREE
        }
    }

    /// Returns true if a peer with this number of neighbors sends others elsewhere
    ///
    /// Before the kind of the mesh is settled, that takes as many as prove it to be sparse.
    pub(crate) const fn is_full(&self, neighbors: usize) -> bool {
        let most = if self.is_settled_sparse() {
            MAX_DEGREE
        } else {
            MAX_FULL
        };
        !matches!(self.mode, MeshMode::Full) && neighbors >= most
    }

    /// Returns true in a sparse mesh with more peers than a full one would have
    pub(crate) const fn is_large(&self, peers: usize) -> bool {
        self.is_sparse && peers > MAX_FULL
    }

    /// Returns the time of the next update that is due without a change, for a peer with enough neighbors or too few
    pub(crate) fn timeout(&self, has_enough: bool) -> Option<Instant> {
        let settled = self.settled_at.filter(|_| !self.is_settled);
        let pick = self.pick_at.filter(|_| self.is_sparse && !has_enough);
        settled.into_iter().chain(pick).chain(self.grows_until).min()
    }

    /// Updates the selection after a change of the reachable peers or of the neighbors
    ///
    /// `missing` is the number of neighbors that this peer has too few; `is_neighbor` and `is_unreachable` return true
    /// for a neighbor, and for a peer to which connecting has failed.
    pub(crate) fn update<T>(
        &mut self,
        peers: &BTreeMap<PeerName, T>,
        missing: usize,
        is_neighbor: impl Fn(PeerName) -> bool,
        is_unreachable: impl Fn(PeerName) -> bool,
        rng: &mut StdRng,
        now: Instant,
    ) {
        if !self.is_sparse {
            self.picks.clear();
            return;
        }
        self.ring = ring(peers, self.us);
        self.picks
            .retain(|peer| peers.contains_key(peer) && !is_neighbor(*peer) && !is_unreachable(*peer));
        if missing == 0 {
            self.picks.clear();
            return;
        }
        if self.pick_at.is_some_and(|from| now < from) {
            return;
        }
        let is_next = |peer| self.ring.contains(&Some(peer));
        let is_other = |peer: &PeerName| {
            *peer != self.us && !is_next(*peer) && !is_neighbor(*peer) && !self.picks.contains(peer)
        };
        let mut others: Vec<PeerName> = peers.keys().copied().filter(is_other).collect();
        // Without other peers, the next change of the topology is soon enough.
        self.pick_at = (!others.is_empty()).then(|| later(now, PICK));
        let next: BTreeSet<PeerName> = self.ring.iter().flatten().copied().collect();
        let sought = next.into_iter().filter(|peer| !is_neighbor(*peer)).count();
        let missing = missing.saturating_sub(sought.saturating_add(self.picks.len()));
        // About as many peers select this one.
        for _ in 0..missing.div_ceil(2).min(others.len()) {
            let pick = rng.random_range(0..others.len());
            self.picks.insert(others.swap_remove(pick));
        }
    }

    /// Chooses a full or a sparse mesh by the number of reachable peers, including this one; `is_whole` returns true if
    /// their records name no others
    pub(crate) fn count_peers(&mut self, count: usize, is_whole: impl FnOnce() -> bool, now: Instant) {
        let before = std::mem::replace(&mut self.count, count);
        self.grows_until.take_if(|until| *until <= now);
        if count > before.max(MAX_FULL) {
            self.grows_until = Some(later(now, GROWTH));
        }
        if self.mode != MeshMode::Auto {
            return;
        }
        let has_grown = count > before.max(MAX_DEGREE);
        if has_grown && !self.is_settled_sparse() {
            let is_recent = |at| now.saturating_duration_since(at) < SETTLE;
            if self.grown_at.replace(now).is_some_and(is_recent) {
                // While hosts keep coming, most connections of a full mesh may be made only to be given up.
                (self.settled_at, self.is_settled, self.is_sparse) = (Some(later(now, SETTLE)), false, true);
            }
        }
        if count <= 1 {
            (self.settled_at, self.is_settled, self.is_sparse) = (None, false, true);
            return;
        }
        let settled_at = *self.settled_at.get_or_insert_with(|| later(now, SETTLE));
        if self.is_settled || settled_at <= now || count > MAX_FULL || (count <= MAX_DEGREE && is_whole()) {
            let was_sparse = self.is_sparse && self.is_settled;
            let limit = if was_sparse { FULL_AGAIN } else { MAX_FULL };
            self.is_sparse = count > limit;
            self.is_settled = true;
        }
    }

    /// Returns true if this peer should connect to another one
    pub(crate) fn seeks(&self, peer: PeerName) -> bool {
        !self.is_sparse || self.ring.contains(&Some(peer)) || self.picks.contains(&peer)
    }

    /// Returns true if this peer selected another one at random
    pub(crate) fn has_picked(&self, peer: PeerName) -> bool {
        self.picks.contains(&peer)
    }

    /// Returns true if a peer is next to this one on the ring of all names, or will be once it is known
    pub(crate) fn is_next<T>(&self, peers: &BTreeMap<PeerName, T>, peer: PeerName) -> bool {
        ring(peers, peer).contains(&Some(self.us))
    }

    /// Notes that a peer was sent elsewhere
    pub(crate) fn redirected(&mut self, peer: PeerName) {
        if self.redirected.len() >= MAX_REDIRECTED {
            self.redirected.clear();
        }
        self.redirected.insert(peer);
    }

    /// Returns true if a peer was sent elsewhere before
    pub(crate) fn was_redirected(&self, peer: PeerName) -> bool {
        self.redirected.contains(&peer)
    }

    /// Notes that a peer is a neighbor
    pub(crate) fn connected(&mut self, peer: PeerName) {
        self.redirected.remove(&peer);
    }
}

/// Returns the peers before and after this one in the order of names, where the first follows the last
fn ring<T>(peers: &BTreeMap<PeerName, T>, of: PeerName) -> [Option<PeerName>; 2] {
    let before = peers.range(..of).next_back().or_else(|| peers.last_key_value());
    let after = peers
        .range((Excluded(of), Unbounded))
        .next()
        .or_else(|| peers.first_key_value());
    [before, after].map(|found| found.map(|(peer, _)| *peer).filter(|peer| *peer != of))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;
    use crate::records::tests::name;

    fn peers(count: u16) -> BTreeMap<PeerName, ()> {
        (1..=count).map(|n| (name(n), ())).collect()
    }

    fn update(selection: &mut Selection, count: u16, neighbors: &[u16], failed: &[u16]) {
        update_at(selection, count, neighbors, failed, Instant::now());
    }

    fn update_at(selection: &mut Selection, count: u16, neighbors: &[u16], failed: &[u16], now: Instant) {
        let mut rng = StdRng::seed_from_u64(1);
        let is = |list: &[u16], peer| list.iter().any(|n| name(*n) == peer);
        selection.count_peers(count.into(), || false, now);
        selection.update(
            &peers(count),
            DEGREE.saturating_sub(neighbors.len()),
            |peer| is(neighbors, peer),
            |peer| is(failed, peer),
            &mut rng,
            now,
        );
    }

    #[test]
    fn a_mesh_is_full_up_to_32_peers_and_again_from_24() {
        let start = Instant::now();
        for counts in [
            &[(32, false), (33, true), (25, true), (24, false), (32, false)][..],
            &[(33, true), (32, true)],
        ] {
            let mut selection = Selection::new(name(1), MeshMode::Auto, true);
            update_at(&mut selection, 2, &[], &[], start);
            assert!(
                selection.is_sparse(),
                "a new host does not know how many others there are"
            );
            assert_eq!(selection.timeout(true), Some(start + SETTLE));
            let mut grew = None;
            for ((count, is_sparse), step) in counts.iter().zip(1..) {
                if *count == 33 {
                    grew = Some(step);
                }
                update_at(&mut selection, *count, &[], &[], start + SETTLE * step);
                assert_eq!(selection.is_sparse(), *is_sparse, "{count}");
                let growth_ends = grew.map(|step| start + SETTLE * step + GROWTH);
                assert_eq!(selection.timeout(true), growth_ends);
            }
        }
        for (mode, discovery, is_sparse) in [
            (MeshMode::Full, true, false),
            (MeshMode::Sparse, true, true),
            (MeshMode::Sparse, false, false),
            (MeshMode::Auto, false, false),
        ] {
            let mut selection = Selection::new(name(1), mode, discovery);
            update(&mut selection, 100, &[], &[]);
            assert_eq!(selection.is_sparse(), is_sparse, "{mode:?}");
        }
    }

    #[test]
    fn fewer_neighbors_are_sought_while_a_large_network_grows() {
        let start = Instant::now();
        let mut selection = Selection::new(name(1), MeshMode::Sparse, true);
        for (seconds, count, degree, ends) in [
            (0, 32, DEGREE, None),
            (1, 33, EARLY_DEGREE, Some(13)),
            (5, 50, EARLY_DEGREE, Some(17)),
            (16, 49, EARLY_DEGREE, Some(17)),
            (17, 49, DEGREE, None),
            (18, 40, DEGREE, None),
        ] {
            let at = |seconds| start + Duration::from_secs(seconds);
            update_at(&mut selection, count, &[], &[], at(seconds));
            assert_eq!(
                (selection.degree(), selection.timeout(true)),
                (degree, ends.map(at))
            );
        }
    }

    #[test]
    fn a_full_mesh_waits_while_hosts_keep_coming() {
        let start = Instant::now();
        let mut selection = Selection::new(name(1), MeshMode::Auto, true);
        for (millis, count, is_sparse) in [
            (0, 15, false),
            (10, 16, false),
            (20, 17, false),
            (5000, 18, false),
            (5500, 19, true),
            (6400, 19, true),
            (6500, 19, false),
        ] {
            selection.count_peers(count, || true, start + Duration::from_millis(millis));
            assert_eq!(selection.is_sparse(), is_sparse, "{millis}");
            assert!(!selection.is_settled_sparse());
        }
    }

    #[test]
    fn seeks_its_neighbors_on_the_ring_and_random_peers() {
        let mut selection = Selection::new(name(1), MeshMode::Sparse, true);
        let sought =
            |selection: &Selection| -> Vec<u16> { (1..=100).filter(|n| selection.seeks(name(*n))).collect() };
        let start = Instant::now();
        update(&mut selection, 100, &[], &[]);
        let first = sought(&selection);
        assert!(first.contains(&2) && first.contains(&100) && !first.contains(&1));
        assert_eq!(selection.picks.len(), 3, "others select this peer as well");
        // Another takes the place of one that cannot be reached.
        let failed = *first
            .iter()
            .find(|n| selection.picks.contains(&name(**n)))
            .unwrap();
        let now = Instant::now();
        update_at(&mut selection, 100, &[], &[failed], now);
        assert_eq!(selection.picks.len(), 2);
        let growth_ends = selection.timeout(true).unwrap();
        assert!((start + GROWTH..=now + GROWTH).contains(&growth_ends));
        assert!(
            selection
                .timeout(false)
                .is_some_and(|due| now < due && due < now + GROWTH)
        );
        update_at(&mut selection, 100, &[], &[failed], now + PICK);
        assert!(selection.picks.len() > 2 && !selection.picks.contains(&name(failed)));
        // Enough neighbors
        update(&mut selection, 100, &[11, 12, 13, 14, 15, 16, 17, 18], &[]);
        assert_eq!(sought(&selection), [2, 100]);
        assert!(selection.seeks(name(2)) && selection.seeks(name(100)));
    }

    #[test]
    fn knows_who_is_next_before_the_peer_is_known() {
        let selection = Selection::new(name(5), MeshMode::Sparse, true);
        let mut known = peers(9);
        known.remove(&name(6));
        assert!(selection.is_next(&known, name(4)) && selection.is_next(&known, name(6)));
        assert!(!selection.is_next(&known, name(8)));
        assert_eq!(ring(&known, name(1)), [Some(name(9)), Some(name(2))]);
        assert_eq!(ring(&peers(1), name(1)), [None; 2]);
        assert_eq!(ring(&peers(2), name(1)), [Some(name(2)); 2]);
    }

    #[test]
    fn forgets_peers_that_were_sent_elsewhere_once_there_are_too_many() {
        let mut selection = Selection::new(name(1), MeshMode::Sparse, true);
        for n in 0..3000 {
            selection.redirected(name(n));
            assert!(selection.was_redirected(name(n)) && selection.redirected.len() <= MAX_REDIRECTED);
        }
        selection.connected(name(2999));
        assert!(!selection.was_redirected(name(2999)));
    }
}
