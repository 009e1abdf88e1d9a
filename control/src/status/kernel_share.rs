//! Share of the bytes between this host and its neighbors that the kernel forwards.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use model::PeerName;

/// Time of which the share is taken, unless the previous measurement is older
const WINDOW: Duration = Duration::from_secs(60);

/// Time within which measurements count as one
const RESOLUTION: Duration = Duration::from_secs(1);

/// Recent growth of the counters of both paths, the kernel's first
#[derive(Debug, Default)]
pub struct KernelShare {
    last: [BTreeMap<PeerName, u64>; 2],
    grown: VecDeque<(Instant, [u64; 2])>,
}

impl KernelShare {
    /// Takes the bytes of each neighbor so far, by the kernel and by the sleeve; returns the kernel's share of the
    /// recent ones from 0 to 1, if there are any
    pub fn record(&mut self, totals: [BTreeMap<PeerName, u64>; 2], now: Instant) -> Option<f64> {
        let grown = [0, 1].map(|path| growth(&self.last[path], &totals[path]));
        self.last = totals;
        self.grown
            .retain(|(at, _)| now.saturating_duration_since(*at) < WINDOW);
        match self.grown.back_mut() {
            Some((at, sum)) if now.saturating_duration_since(*at) < RESOLUTION => {
                *sum = [0, 1].map(|path| sum[path].saturating_add(grown[path]));
            }
            Some(_) | None => self.grown.push_back((now, grown)),
        }
        let [kernel, sleeve] =
            [0, 1].map(|path| self.grown.iter().map(|(_, sum)| sum[path] as f64).sum::<f64>());
        (kernel + sleeve > 0.0).then(|| kernel / (kernel + sleeve))
    }
}

fn growth(before: &BTreeMap<PeerName, u64>, after: &BTreeMap<PeerName, u64>) -> u64 {
    let grown = after.iter().map(|(peer, total)| {
        // A smaller total is that of a new connection.
        let before = before.get(peer).filter(|before| *before <= total);
        total - before.unwrap_or(&0)
    });
    grown.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_is_that_of_the_last_minute_or_interval() {
        let peer: PeerName = "02:00:00:00:00:01".parse().unwrap();
        let (start, mut share) = (Instant::now(), KernelShare::default());
        let mut record = |second, kernel, sleeve| {
            let totals = [kernel, sleeve].map(|bytes| BTreeMap::from([(peer, bytes)]));
            share.record(totals, start + Duration::from_secs(second))
        };
        assert_eq!(record(0, 0, 0), None);
        assert_eq!(record(15, 0, 100), Some(0.0));
        assert_eq!(record(30, 300, 100), Some(0.75));
        assert_eq!(record(80, 300, 100), Some(1.0));
        assert_eq!(record(200, 300, 100), None);
        // The sleeve counts anew.
        assert_eq!(record(500, 350, 50), Some(0.5));
    }
}
