//! Work inside the network namespace of a container.

use std::path::PathBuf;

use endpoints::Record;
use link::transient::is_transient;
use link::{Netns, NetnsId, NetnsRef};

/// The namespace of a container; it is open only for a visit, since an open one could not end
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Namespace {
    path: PathBuf,
    pub(crate) id: NetnsId,
}

/// The path does not lead to the namespace, mostly because its container has ended
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub(crate) struct Unreachable {
    cause: String,
    pub(super) is_transient: bool,
}

impl Namespace {
    /// Returns none while the interface is not in a container
    pub(crate) fn of(record: &Record) -> Option<Self> {
        Some(Self {
            path: record.netns.clone()?,
            id: record.location.as_ref()?.netns,
        })
    }

    /// Returns the namespace that a path has now
    pub(crate) fn at(path: PathBuf) -> Option<Self> {
        let id = NetnsRef::Path(path.clone()).open().ok()?.id();
        Some(Self { path, id })
    }

    pub(crate) fn open(&self) -> Result<Netns, Unreachable> {
        let netns = NetnsRef::Path(self.path.clone()).open();
        let netns = netns.map_err(|error| Unreachable {
            is_transient: is_transient(&error),
            cause: error.to_string(),
        })?;
        if netns.id() != self.id {
            return Err(Unreachable {
                is_transient: false,
                cause: format!("{} is no longer its network namespace", self.path.display()),
            });
        }
        Ok(netns)
    }

    /// Runs a job on a thread in it; an error has its cause
    pub(crate) async fn visit<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let done = async { self.open()?.run(job).await? };
        done.await.map_err(|error| format!("{error:#}"))
    }
}
