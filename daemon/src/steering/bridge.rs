//! The writer of a bridge's tables; where the kernel refuses one, the bridge floods.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::catalog;
use control::ControlConfig;
use model::{IfName, PeerName};
use netfilter::steering::BridgeSteering;
use netfilter::tables::{TableError, Tables};
use overlay::steering::{HostDirectory, PortDirectory};
use service::repairs::Repairs;

/// Interval in which the lease of the table for requests is renewed, and refused tables are tried again
const RENEWAL: Duration = Duration::from_secs(120);

/// Time for which changes of ports gather if the tables serve them anyway
///
/// After a write, the kernel holds up new devices for a grace period of RCU, which would double the time of a start.
const GATHER: Duration = Duration::from_millis(500);

/// The same while further containers keep starting
const MAX_GATHER: Duration = Duration::from_secs(2);

/// All that the tables are made from
#[derive(PartialEq)]
pub(super) struct Directories {
    pub(super) hosts: Arc<HostDirectory>,
    pub(super) ports: PortDirectory<IfName>,
    pub(super) tunnels: BTreeMap<PeerName, IfName>,
    /// Multicast goes only to members
    pub(super) prunes: bool,
}

pub(crate) struct BridgeTables {
    tables: Tables,
    repairs: Repairs,
    name: PeerName,
    lease: Duration,
    started: Instant,
    /// The renewals at which the kernel last refused each table
    requests_refused: Option<u64>,
    groups_refused: Option<u64>,
    /// The renewal and the content of the last write
    written: Option<(u64, Directories)>,
    gathering: Option<Gathering>,
}

/// Changes that wait for a write
struct Gathering {
    since: Instant,
    due: Instant,
    holders: usize,
}

impl BridgeTables {
    /// Returns a writer whose table outlasts a stopped weaved for as long as its neighbors hold it
    pub(crate) fn new(tables: Tables, config: &ControlConfig, repairs: Repairs) -> Self {
        Self {
            tables,
            repairs,
            name: config.name,
            lease: config.stop_grace + 2 * RENEWAL,
            started: Instant::now(),
            requests_refused: None,
            groups_refused: None,
            written: None,
            gathering: None,
        }
    }

    /// Returns true if the bridge takes steered requests
    pub(super) async fn update(&mut self, present: Directories) -> bool {
        let renewal = self.started.elapsed().as_secs() / RENEWAL.as_secs();
        let now = Instant::now();
        let gathering = self.gathering.take();
        let is_due = match &self.written {
            Some((last_renewal, _)) if *last_renewal != renewal => true,
            Some((_, written)) if *written == present => false,
            Some((_, written)) if written.serve(&present) => {
                self.gathering = Gathering::next(gathering, present.ports.holders.len(), now);
                self.gathering.is_none()
            }
            Some(_) | None => true,
        };
        if is_due {
            self.write(&present, renewal).await;
            self.written = Some((renewal, present));
        }
        self.requests_refused != Some(renewal)
    }

    /// Waits until [`Self::update`] has gathered changes to write, or a lease to renew
    pub(super) async fn due(&self) {
        let renewal = self
            .written
            .as_ref()
            .and_then(|(last, _written)| u32::try_from(last + 1).ok());
        let renewal = renewal.map(|next| self.started + RENEWAL * next);
        match self.gathering.as_ref().map(|gathering| gathering.due).or(renewal) {
            Some(due) => tokio::time::sleep_until(due.into()).await,
            None => std::future::pending().await,
        }
    }

    async fn write(
        &mut self,
        Directories {
            hosts,
            ports,
            tunnels,
            prunes,
        }: &Directories,
        renewal: u64,
    ) {
        let steering = BridgeSteering {
            name: self.name,
            hosts,
            ports,
            tunnels,
            lease: self.lease,
            renewal,
        };
        if *prunes && self.groups_refused != Some(renewal) {
            let written = self.tables.steer_groups(Some(&steering)).await;
            if self.is_refused("multicast", written) {
                self.groups_refused = Some(renewal);
                let _repeated_by_its_owner = self.tables.steer_groups(None).await;
            }
        }
        if self.requests_refused != Some(renewal) {
            let written = self.tables.steer_requests(Some(&steering)).await;
            if self.is_refused("ARP requests", written) {
                self.requests_refused = Some(renewal);
                self.remove().await;
            }
        }
    }

    /// Reports the outcome of a write; returns true if it has failed
    fn is_refused(&self, frames: &str, written: Result<(), TableError>) -> bool {
        let message = written.as_ref().err().map(|error| {
            format!("the bridge floods them to all ports: {error}; steering needs Linux 5.13 with nftables for bridges")
        });
        self.repairs.report(catalog::STEERING, frames, message);
        written.is_err()
    }

    /// Removes the table for requests, which may be that of an earlier run
    pub(super) async fn remove(&self) {
        let _repeated_by_its_owner = self.tables.steer_requests(None).await;
    }
}

impl Gathering {
    /// Begins or continues it for this number of holders; returns none once it is over
    fn next(last: Option<Self>, holders: usize, now: Instant) -> Option<Self> {
        let since = last.as_ref().map_or(now, |last| last.since);
        let due = match last {
            Some(last) if holders <= last.holders => last.due,
            Some(_) | None => (now + GATHER).min(since + MAX_GATHER),
        };
        (now < due).then_some(Self { since, due, holders })
    }
}

impl Directories {
    /// Returns true if their tables deliver each frame that the present ports need
    fn serve(&self, present: &Self) -> bool {
        self.hosts == present.hosts
            && self.tunnels == present.tunnels
            && !self.ports.misleads(&present.ports, &present.hosts)
    }
}
