//! Keeps the last addresses from other containers while Docker starts.
//!
//! weaved's hold ends before a slow restart of Docker does. The first container that takes any free address would then
//! get that of a container which is about to start.

use std::time::{Duration, Instant};

use api::routes;
use api_client::{Client, ClientError};

use super::{LastAddresses, keep};

/// Time for which one renewal serves all requests, since Docker restores its containers at once
const INTERVAL: Duration = Duration::from_secs(5);

/// Time for which a renewal may delay a start; weaved may be waiting for other hosts
const TIMEOUT: Duration = Duration::from_secs(5);

impl LastAddresses {
    /// Has weaved hold the addresses of the containers with a restart policy again, unless Docker has restored them
    pub(crate) async fn renew_while_docker_starts(&self, weaved: &Client) {
        if self.is_docker_ready() {
            return;
        }
        // Locked throughout, so that no other request overtakes the renewal.
        let mut renewed = self.renewed.lock().await;
        if renewed.is_none_or(|time| time.elapsed() >= INTERVAL) {
            let _only_a_preference = tokio::time::timeout(TIMEOUT, self.renew(weaved)).await;
            *renewed = Some(Instant::now());
        }
    }

    async fn renew(&self, weaved: &Client) -> Result<(), ClientError> {
        let restarting = self.of_restarting();
        if restarting.is_empty() {
            return Ok(());
        }
        // Outside its range, weaved chooses no address, and would hold one that is in use.
        let range = weaved.call(&routes::IPAM).await?.range;
        let addresses = restarting.iter().map(|last| last.address.ip());
        for address in addresses.filter(|address| range.contains(*address)) {
            let _refused_if_in_use = keep(weaved, address).await;
        }
        Ok(())
    }
}
