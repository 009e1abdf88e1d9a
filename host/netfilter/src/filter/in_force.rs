//! Waits until the packet filter has followed a change of this host.

use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, ErrorKind};
use ipnetwork::IpNetwork;
use tokio::sync::{mpsc, oneshot, watch};

use super::iptables::Filter;
use crate::container_side::ContainerSide;
use crate::subprocess::SubprocessError;

/// Time limit for the kernel's report of the addresses; a removed address may remain on another device
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of requests that one reconciliation serves
const QUEUE: usize = 16;

type Reply = oneshot::Sender<Outcome>;

/// Handle for requests
#[derive(Debug, Clone)]
pub struct InForce {
    requests: mpsc::Sender<Reply>,
    container_side: watch::Receiver<Arc<ContainerSide>>,
}

impl InForce {
    /// Returns when the rules are in force after these addresses were added or removed, with warnings for people
    pub async fn wait(&self, addresses: &[IpNetwork], are_added: bool) -> Result<Vec<String>, ApiError> {
        let mut side = self.container_side.clone();
        let is_known = |side: &Arc<ContainerSide>| {
            addresses
                .iter()
                .all(|address| side.addresses.contains(&address.ip()) == are_added)
        };
        let _is_late = tokio::time::timeout(ADDRESS_TIMEOUT, side.wait_for(is_known))
            .await
            .is_err();
        let cause = match self.reconcile().await {
            Some(Outcome {
                error: None,
                warnings,
            }) => return Ok(warnings),
            Some(Outcome {
                error: Some(error), ..
            }) => format!("{error}; weaved keeps trying"),
            None => "weaved is stopping".to_owned(),
        };
        let text = format!("this host's addresses were changed, but their rules are not in force: {cause}");
        Err(ApiError::new(ErrorKind::NotReady, text))
    }

    /// Returns the outcome of a new reconciliation; none if weaved is stopping
    pub(super) async fn reconcile(&self) -> Option<Outcome> {
        let (reply, outcome) = oneshot::channel();
        self.requests.send(reply).await.ok()?;
        outcome.await.ok()
    }
}

/// Requests, on the side of the reconciler
#[derive(Debug)]
pub(super) struct Requests {
    sender: mpsc::Sender<Reply>,
    queue: mpsc::Receiver<Reply>,
    taken: Vec<Reply>,
}

impl Requests {
    pub(super) fn new() -> Self {
        let (sender, queue) = mpsc::channel(QUEUE);
        Self {
            sender,
            queue,
            taken: Vec::new(),
        }
    }

    pub(super) fn handle(&self, container_side: watch::Receiver<Arc<ContainerSide>>) -> InForce {
        InForce {
            requests: self.sender.clone(),
            container_side,
        }
    }

    /// Waits for requests, which the next reconciliation serves; cancel-safe
    pub(super) async fn wait(&mut self) {
        self.queue.recv_many(&mut self.taken, QUEUE).await;
    }

    pub(super) fn reply(&mut self, outcome: &Outcome) {
        for reply in self.taken.drain(..) {
            let _gone = reply.send(outcome.clone());
        }
    }
}

/// Result of a reconciliation, for an exposed host
#[derive(Debug, Clone, Default)]
pub(super) struct Outcome {
    error: Option<String>,
    warnings: Vec<String>,
}

impl Outcome {
    /// Adds the result of writing chains; a host may lack `iptables`
    pub(super) fn add(&mut self, filter: &Filter, result: &Result<(), SubprocessError>) {
        if let Err(error) = result
            && (filter.has_program() || matches!(error, SubprocessError::Slow(_)))
        {
            self.error = Some(format!("{}: {error}", filter.family().programs()[0]));
        }
        self.warnings.extend(
            filter.barrier().map(|rule| {
                format!("`{rule}` drops the routed packets of containers: accept them before it")
            }),
        );
    }

    pub(super) fn add_missing_filter(&mut self, error: &str) {
        self.warnings.push(format!(
            "no packet filter keeps other machines from containers: install nftables ({error})"
        ));
    }
}
