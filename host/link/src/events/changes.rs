//! Changes of devices, addresses and routes of this host.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::transient::until_read;
use crate::{LinkEvent, Links, NetlinkError, Watch};

/// Subscription to changes, until weaved stops
pub struct LinkChanges {
    watch: Watch,
    stop: CancellationToken,
}

impl LinkChanges {
    /// Subscribes to changes; logs a failure with its `effect`
    pub async fn watch(links: &Links, stop: CancellationToken, effect: &str) -> Option<Self> {
        match links.watch().await {
            Ok(watch) => Some(Self { watch, stop }),
            Err(error) => {
                log::error!("{effect}: {:#}", anyhow::Error::from(error));
                None
            }
        }
    }

    /// Returns the next change; none when weaved stops
    pub async fn next(&mut self) -> Option<LinkEvent> {
        self.stop.run_until_cancelled(self.watch.next()).await.flatten()
    }

    /// Repeats a read of `what` until it succeeds, because no further event may come; none when weaved stops
    pub async fn read<T, F>(&self, what: &str, read: impl FnMut() -> F) -> Option<T>
    where
        F: Future<Output = Result<T, NetlinkError>>,
    {
        self.stop.run_until_cancelled(until_read(what, read)).await
    }

    /// Waits for a change that matters to the caller; returns false when weaved stops
    pub async fn wait_for(&mut self, concerns: impl Fn(&LinkEvent) -> bool) -> bool {
        while let Some(event) = self.next().await {
            if concerns(&event) {
                return true;
            }
        }
        false
    }

    /// Skips the rest of a burst for this time
    pub async fn skip(&mut self, burst: Duration) {
        let end = Instant::now() + burst;
        while Instant::now() < end
            && let Ok(Some(_event)) = timeout_at(end, self.watch.next()).await
        {}
    }
}
