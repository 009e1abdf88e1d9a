use std::sync::atomic::Ordering::Relaxed;

use fallback_sleeve::segment::Segmenter;
use fallback_sleeve::{Sealer, Suite};

use super::*;

/// The most that `--sleeve-threads` takes
const THREADS: usize = 64;
/// Datagrams that a thread seals before it sends them, see `Outgoing`
const BATCH: usize = Segmenter::MAX_SEGMENTS;
/// Size of the replay window (docs/wire/sleeve.md)
const WINDOW: usize = 65_472;

#[test]
fn accepts_batches_that_delayed_threads_send_late() {
    let (session, suite, key) = (SessionId::new(1, 1), Suite::Aes256Gcm, [7; 32]);
    let sealer = Sealer::new(session, suite, &key);
    let mut opener = Opener::new(session, suite, &key);
    let stride = sealer.room().total();
    let batch = || {
        let mut datagrams = vec![0; stride * BATCH];
        let inner = InnerHeader {
            flags: 0,
            vni: Vni::truncated(0),
        };
        let sealed = sealer.seal_batch(Kind::Data, inner, &mut datagrams, stride);
        assert_eq!(sealed, Ok(BATCH));
        datagrams
    };
    let mut open = |mut batch: Vec<u8>| {
        for datagram in batch.chunks_mut(stride) {
            opener.open_in_place(datagram).unwrap();
        }
    };

    // All threads but one wait for a CPU after they have sealed a batch.
    let held: Vec<_> = (1..THREADS).map(|_thread| batch()).collect();
    for _meanwhile in 0..WINDOW / BATCH - held.len() {
        open(batch());
    }
    held.into_iter().rev().for_each(&mut open);

    let used = WINDOW / BATCH * BATCH;
    assert_eq!(sealer.used(), used as u64);
    let counters = opener.counters();
    assert_eq!(counters.opened.load(Relaxed), used as u64);
    assert_eq!(
        counters.too_old.load(Relaxed) + counters.replayed.load(Relaxed),
        0
    );
}
