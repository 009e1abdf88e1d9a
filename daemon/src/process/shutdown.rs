//! The end of this process, by a signal or by a request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use tokio_util::sync::CancellationToken;

/// Kind of the end
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// A signal: another weaved probably follows, and continues with the state
    Signal,
    /// `weavectl stop`: the next start is a fresh one; the kernel keeps forwarding
    Stop,
    /// `weavectl reset`: leave the network and remove everything
    Reset,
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
            1 => Ending::Stop,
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
