//! Requests to weaved: frequent while a page is open, rare otherwise.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Attachment, PeerStatus};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::PeerName;

use crate::feed::Feed;
use crate::history::STEP_S;
use crate::network::Network;
use crate::source::Source;

/// Interval while a page is open
const INTERVAL: Duration = Duration::from_millis(400);

/// Minimum interval between messages to the page
const BATCH: Duration = Duration::from_millis(100);

/// Share of the time for which weaved may be busy with the answers: the interval is this many times the response time
const REST: u32 = 4;

/// Interval of the samples, and of the requests while no page is open
const STEP: Duration = Duration::from_secs(STEP_S);

/// Maximum number of peers that are asked at a time
const AT_ONCE: usize = 16;

/// Polls the source until the task is dropped
pub(crate) async fn run<S: Source>(source: Arc<S>, feed: Arc<Feed>) {
    let mut network = Network::default();
    let mut answers = FuturesUnordered::new();
    let mut next = Instant::now();
    let mut sample_at = next + STEP;
    let mut publish_at: Option<Instant> = None;
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(publish_at.unwrap_or(next).into()), if publish_at.is_some() => {
                feed.publish(&network);
                publish_at = None;
            }
            () = tokio::time::sleep_until(next.into()) => {
                let begun = Instant::now();
                if let Err(error) = update(&*source, &mut network, &feed).await {
                    feed.fail(error);
                    next = Instant::now() + INTERVAL;
                    continue;
                }
                let now = Instant::now();
                let limit = AT_ONCE.saturating_sub(answers.len());
                answers.extend(network.take_outdated(limit, now).into_iter().map(|peer| {
                    let (source, listed) = (Arc::clone(&source), network.listed(Some(peer), now));
                    async move { (peer, ask(&*source, Some(peer), listed).await) }
                }));
                if let Some(late) = now.checked_duration_since(sample_at) {
                    feed.advance(1 + (late.as_secs() / STEP_S) as usize);
                    sample_at = now + STEP;
                }
                let rest = (now - begun).saturating_mul(REST);
                next = now + if feed.viewers() == 0 { STEP } else { INTERVAL.max(rest) };
                publish_at = Some(now);
            }
            () = feed.opened.notified() => {
                next = next.min(Instant::now() + INTERVAL);
            }
            Some((peer, (status, containers))) = answers.next() => {
                let now = Instant::now();
                network.answered(peer, status, now);
                network.list(peer, containers, now);
                publish_at.get_or_insert(now + BATCH);
            }
        }
    }
}

/// Reads the state of this host, and its view of the network
async fn update<S: Source>(source: &S, network: &mut Network, feed: &Feed) -> Result<(), String> {
    let now = Instant::now();
    let own = ask(source, None, network.listed(None, now));
    let ((own, containers), peers, names, settings) =
        tokio::join!(own, source.peers(), source.names(), source.settings());
    let own = own?;
    let name = own.peer.name;
    network.update(own, peers?, names?, now);
    network.list(name, containers, now);
    if let Some(settings) = &settings {
        network.index.clone_from(&settings.index);
    }
    feed.succeed(settings, now);
    Ok(())
}

/// Returns the status of a host, and its containers unless their number is that of a recent list
async fn ask<S: Source>(
    source: &S,
    peer: Option<PeerName>,
    listed: Option<usize>,
) -> (Result<PeerStatus, String>, Option<Vec<Attachment>>) {
    let status = source.status(peer).await;
    let containers = match &status {
        Ok(status) if listed.is_none() || status.containers != listed => source.containers(peer).await,
        Ok(_) | Err(_) => None,
    };
    (status, containers)
}
