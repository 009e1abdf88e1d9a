//! Clusters for the unit tests of the other machines.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use replica::{DerivedKeys, Identity};

use super::Cluster;
use crate::config::{Config, Init, MAX_VOTERS, Timers};
use crate::local::Local;
use crate::owner::{Incarnation, Owner};
use crate::record::Record;

pub(crate) const RANGE: &str = "10.0.0.0/27";
pub(crate) const LEASE: Duration = Duration::from_secs(300);

pub(crate) fn identity(n: u8) -> Identity {
    Identity::from_seed([n; 32].into())
}

/// Returns the owner number `n` of a seed
pub(crate) fn owner(n: u8) -> Owner {
    Owner {
        name: identity(n).peer_name(),
        incarnation: Incarnation::SEED,
    }
}

/// The cluster of owner 0, and a clock
pub(crate) struct TestCluster {
    pub(crate) cluster: Cluster,
    pub(crate) now: Instant,
}

impl TestCluster {
    /// Creates a cluster of which these owners share the range, all of them reachable
    pub(crate) fn seeded(owners: std::ops::Range<u8>) -> Self {
        let founders = owners.clone().map(|n| owner(n).name).collect();
        let mut test = Self::new(Init::Seed(founders));
        test.cluster.begin_by_seed(test.now);
        test.cluster.outbox().clear_changes();
        test.reach(owners.clone());
        for n in owners {
            test.cluster.confirm(owner(n));
        }
        test.advance(Duration::from_secs(2));
        test
    }

    /// Creates a cluster without a configuration
    pub(crate) fn new(init: Init) -> Self {
        let now = Instant::now();
        let config = Config {
            name: owner(0).name,
            identity: identity(0),
            range: RANGE.parse().unwrap(),
            init,
            expected_peers: 1,
            lease: Some(LEASE),
            voters: MAX_VOTERS,
            timers: Timers::default(),
        };
        let local = Local::new(config, 1_800_000_000_000, StdRng::seed_from_u64(1), now);
        let cluster = Cluster::new(local, now);
        Self { cluster, now }
    }

    /// Lets time pass while the machine runs
    pub(crate) fn advance(&mut self, by: Duration) {
        let end = self.now + by;
        while self.now < end {
            self.now = end.min(self.now + Duration::from_secs(5));
            self.cluster.advance(self.now);
        }
    }

    /// Makes these owners reachable, and no others
    pub(crate) fn reach(&mut self, owners: std::ops::Range<u8>) {
        for n in owners.clone().filter(|n| *n > 0) {
            if self.cluster.records().get(owner(n)).is_none() {
                self.receive(n, |_| {});
            }
        }
        let names: BTreeSet<_> = owners.filter(|n| *n > 0).map(|n| owner(n).name).collect();
        self.cluster.set_reachable(&names, self.now);
    }

    /// Receives a change of the record of an owner
    pub(crate) fn receive(&mut self, n: u8, change: impl FnOnce(&mut Record)) {
        let known = self.cluster.records().get(owner(n)).cloned();
        let new = || Record::new(owner(n), Incarnation::SEED, true, identity(n).key());
        let mut record = known.unwrap_or_else(new);
        record.version += 1;
        change(&mut record);
        record.sign(&identity(n));
        let news = self.cluster.merge_records(vec![record], &DerivedKeys, self.now);
        assert_eq!(news.len(), 1, "the record is accepted");
    }
}
