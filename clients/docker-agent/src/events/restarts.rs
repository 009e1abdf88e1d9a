//! Restarts of weaved, after which containers may lack names: it lost its state, or ran without DNS before.

use std::convert::Infallible;
use std::time::Duration;

use api::routes;

use super::DockerWatcher;

/// Pause between requests for the process of weaved
const INTERVAL: Duration = Duration::from_secs(3);

impl DockerWatcher {
    /// Has all containers read again after each restart of weaved
    pub(super) async fn follow_restarts(&self) -> Infallible {
        let mut last = None;
        loop {
            if let Ok(health) = self.weaved.call(&routes::HEALTH).await
                && last.replace(health.pid).is_some_and(|last| last != health.pid)
            {
                self.incomplete.notify_one();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}
