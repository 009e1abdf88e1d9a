//! Description of this host as a part of the way.

use api::{ApiError, PeerRef, RelayCause, TraceHost, TraceNext};
use model::{Mac, PeerName};

use super::Tracer;

/// Returns the description of a host without findings; `error` is set if it does not answer
pub(super) fn blank(peer: PeerRef, error: Option<String>) -> TraceHost {
    TraceHost {
        peer,
        error,
        problems: Vec::new(),
        next: None,
        decision: None,
        sightings: Vec::new(),
        drops: Vec::new(),
    }
}

impl Tracer {
    /// Describes the next hop to the host `to`, and watches for frames with a mark
    pub(super) async fn examine(
        &self,
        mark: u32,
        to: PeerName,
        source: Mac,
        station: Mac,
    ) -> Result<TraceHost, ApiError> {
        self.watches.start(mark).await?;
        let ends = [source, station];
        self.watches.put_rules(mark, ends, self.rule_counters(ends).await);
        let directory = self.parts.host.directory().await?;
        let own = directory.own();
        let next = match directory.next_hop(to).filter(|_| to != own.name) {
            None => None,
            Some(peer) => Some(self.next(peer, directory.relayed().get(&to).copied()).await?),
        };
        Ok(TraceHost {
            problems: self.parts.host.problems().await?,
            next,
            ..blank(own, None)
        })
    }

    async fn next(&self, peer: PeerRef, cause: Option<RelayCause>) -> Result<TraceNext, ApiError> {
        let connections = self.parts.host.connections().await?;
        let is_wanted = |found: &&api::Connection| found.peer.as_ref().is_some_and(|it| it.name == peer.name);
        let connection = connections.iter().find(is_wanted);
        Ok(TraceNext {
            path: connection.and_then(|connection| connection.path),
            reason: connection.and_then(|connection| connection.reason.clone()),
            mtu: connection.and_then(|connection| connection.mtu),
            rtt_us: connection.and_then(|connection| connection.rtt_us),
            on_demand: connection.is_some_and(|connection| connection.on_demand),
            cause,
            peer,
        })
    }
}
