//! Memory of upstream servers that have stopped responding.
//!
//! Servers keep the order that the operator gave them, and are not ranked by speed: often only the first one knows the
//! names of the site. A silent server goes last, and gets a copy of one query now and then.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A server is silent after this many queries and this time without any response; one slow name is not enough
const SILENT: [(u32, Duration); 2] = [(4, Duration::from_secs(1)), (32, Duration::from_millis(250))];

/// Interval of the queries to a silent server
const PROBE: Duration = Duration::from_secs(1);

/// Servers with queries after their last response
#[derive(Debug, Default)]
pub struct Silences(BTreeMap<SocketAddr, Silence>);

#[derive(Debug)]
struct Silence {
    since: Instant,
    queries: u32,
    probed_at: Instant,
}

impl Silence {
    fn is_long(&self, now: Instant) -> bool {
        let lasts = now.saturating_duration_since(self.since);
        SILENT
            .iter()
            .any(|(queries, time)| self.queries >= *queries && lasts >= *time)
    }
}

impl Silences {
    /// Records a query to a server
    pub fn asked(&mut self, server: SocketAddr, now: Instant) {
        let silence = self.0.entry(server).or_insert(Silence {
            since: now,
            queries: 0,
            probed_at: now,
        });
        silence.queries = silence.queries.saturating_add(1);
    }

    /// Records a response of a server
    pub fn heard(&mut self, server: SocketAddr) {
        self.0.remove(&server);
    }

    /// Returns true if the server counts as silent
    fn is_silent(&self, server: SocketAddr, now: Instant) -> bool {
        self.0.get(&server).is_some_and(|silence| silence.is_long(now))
    }

    /// Moves silent servers to the end; returns one of them if it is due for a copy of the query
    pub fn rank(&mut self, servers: &mut [SocketAddr], now: Instant) -> Option<SocketAddr> {
        self.0.retain(|server, _| servers.contains(server));
        servers.sort_by_key(|server| self.is_silent(*server, now));
        servers.iter().skip(1).copied().find(|server| {
            let is_due =
                |it: &&mut Silence| it.is_long(now) && now.saturating_duration_since(it.probed_at) >= PROBE;
            let due = self.0.get_mut(server).filter(is_due);
            due.map(|silence| silence.probed_at = now).is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(last: u8) -> SocketAddr {
        ([192, 0, 2, last], 53).into()
    }

    /// Returns the order of two servers, and the one that gets a copy
    fn ranked(silences: &mut Silences, now: Instant) -> ([SocketAddr; 2], Option<SocketAddr>) {
        let mut servers = [1, 2].map(server);
        let probe = silences.rank(&mut servers, now);
        (servers, probe)
    }

    #[test]
    fn a_server_is_silent_after_enough_queries_and_enough_time() {
        let start = Instant::now();
        for (queries, millis, is_silent) in [
            (3, 60_000, false),
            (4, 999, false),
            (4, 1000, true),
            (31, 250, false),
            (1000, 249, false),
            (32, 250, true),
        ] {
            let mut silences = Silences::default();
            (0..queries).for_each(|_| silences.asked(server(1), start));
            let (order, _probe) = ranked(&mut silences, start + Duration::from_millis(millis));
            assert_eq!(order[0] == server(2), is_silent, "{queries} in {millis} ms");
        }
    }

    #[test]
    fn a_silent_server_gets_one_query_a_second_and_its_place_back_with_a_response() {
        let (mut silences, start) = (Silences::default(), Instant::now());
        (0..32).for_each(|_| silences.asked(server(1), start));
        for (millis, is_probed) in [(500, false), (1000, true), (1999, false), (2000, true)] {
            assert_eq!(
                ranked(&mut silences, start + Duration::from_millis(millis)),
                ([2, 1].map(server), is_probed.then_some(server(1)))
            );
        }
        silences.heard(server(1));
        assert_eq!(
            ranked(&mut silences, start + PROBE * 9),
            ([1, 2].map(server), None)
        );
    }

    #[test]
    fn servers_that_are_all_silent_keep_their_order_and_removed_ones_are_forgotten() {
        let (mut silences, start) = (Silences::default(), Instant::now());
        for last in [1, 2, 3] {
            (0..4).for_each(|_| silences.asked(server(last), start));
        }
        assert_eq!(
            ranked(&mut silences, start + PROBE),
            ([1, 2].map(server), Some(server(2)))
        );
        assert!(!silences.is_silent(server(3), start + PROBE));
    }
}
