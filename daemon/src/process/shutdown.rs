//! The end of this process, by a signal or by a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use anyhow::ensure;
use tokio_util::sync::CancellationToken;

/// Kind of the end
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// A signal: another weaved probably follows, and continues with the state
    Signal,
    /// `weavectl restart`: like a stop, but another weaved follows at once
    Restart,
    /// `weavectl stop`: the next start is a fresh one; the kernel keeps forwarding
    Stop,
    /// `weavectl reset`: leave the network and remove everything
    Reset,
}

impl Ending {
    /// Returns true unless it is known that no other weaved follows soon
    pub(crate) async fn is_restart(self) -> bool {
        match self {
            Self::Restart => true,
            Self::Stop | Self::Reset => false,
            Self::Signal if std::env::var_os("INVOCATION_ID").is_none() => true,
            // systemd sends the same signal for a restart as for a stop or a shutdown.
            Self::Signal => !has_job_to_stop().await.unwrap_or_else(|error| {
                log::warn!(
                    "keeping the routes of this host as for a restart, since 'systemctl list-jobs' has failed \
                     ({error}); 'weavectl stop' always hands them over"
                );
                false
            }),
        }
    }
}

/// Asks systemd whether it stops weaved for good
///
/// This needs `KillMode=mixed`: by default, the signal that ends weaved can also reach the child that it starts here.
async fn has_job_to_stop() -> anyhow::Result<bool> {
    let mut command = tokio::process::Command::new("systemctl");
    command
        .args(["list-jobs", "--no-legend", "weaved.service"])
        .kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(1), command.output()).await??;
    ensure!(output.status.success(), "{}", output.status);
    // The columns are the number of the job, its unit, its type and its state.
    Ok(String::from_utf8_lossy(&output.stdout).split_whitespace().nth(2) == Some("stop"))
}

/// Ends the process, and notifies the tasks that wait for the end
#[derive(Debug, Clone)]
pub(crate) struct Shutdown {
    requested: CancellationToken,
    token: CancellationToken,
    ending: Arc<AtomicU8>,
}

impl Shutdown {
    /// Returns a shutdown that is not requested
    pub(crate) fn new() -> Self {
        Self {
            requested: CancellationToken::new(),
            token: CancellationToken::new(),
            ending: Arc::new(AtomicU8::new(Ending::Signal as u8)),
        }
    }

    /// Requests the end; of several requests, the most thorough one wins
    pub(crate) fn request(&self, ending: Ending) {
        self.ending.fetch_max(ending as u8, Ordering::SeqCst);
        self.requested.cancel();
    }

    /// Returns the token that is cancelled by a request; all tasks still run then
    pub(crate) fn requested(&self) -> &CancellationToken {
        &self.requested
    }

    /// Ends the tasks
    pub(crate) fn begin(&self) {
        self.token.cancel();
    }

    /// Returns the token that is cancelled at the end
    pub(crate) fn token(&self) -> &CancellationToken {
        &self.token
    }

    /// Returns the requested kind of the end
    pub(crate) fn ending(&self) -> Ending {
        match self.ending.load(Ordering::SeqCst) {
            0 => Ending::Signal,
            1 => Ending::Restart,
            2 => Ending::Stop,
            _ => Ending::Reset,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_thorough_request_wins() {
        let shutdown = Shutdown::new();
        assert_eq!(shutdown.ending(), Ending::Signal);
        shutdown.request(Ending::Reset);
        shutdown.request(Ending::Stop);
        assert_eq!(shutdown.ending(), Ending::Reset);
        assert!(shutdown.requested().is_cancelled() && !shutdown.token().is_cancelled());
    }
}
