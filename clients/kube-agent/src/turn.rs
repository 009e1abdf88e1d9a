//! The turn to run weaved, while a rolling update has two pods on a node.
//!
//! ```text
//!  new pod:  locks WISH ── waits for TURN ──────────► unlocks WISH, runs weaved
//!  old pod:  sees WISH ── stops weaved, unlocks TURN ─ waits for TURN, which it gets if the new pod fails
//! ```
//! So traffic over the sleeve pauses only for a start of weaved, not for that of a pod.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::sleep;

const TURN: &str = "kube.lock";
const WISH: &str = "kube-next.lock";

/// Interval of looks for another pod
const LOOK: Duration = Duration::from_millis(250);

/// Time in which a waiting pod takes a free turn
const RETURN: Duration = Duration::from_secs(2);

/// The locks of this pod; they end with its process
#[derive(Debug)]
pub(crate) struct Turn {
    turn: File,
    wish: File,
}

impl Turn {
    /// Asks the other pod for the turn, and waits for it
    pub(crate) async fn take(directory: &Path) -> Result<Self> {
        let open = |name| {
            let path = directory.join(name);
            File::create(&path).with_context(|| format!("cannot create {}", path.display()))
        };
        let locks = Self {
            turn: open(TURN)?,
            wish: open(WISH)?,
        };
        lock(&locks.wish).await?;
        lock(&locks.turn).await?;
        locks.wish.unlock()?;
        Ok(locks)
    }

    /// Waits until another pod asks for the turn
    pub(crate) async fn wanted(&self) -> Result<()> {
        while !self.is_wanted()? {
            sleep(LOOK).await;
        }
        Ok(())
    }

    /// Gives the turn to the other pod, and waits until that has ended
    pub(crate) async fn lend(&self) -> Result<()> {
        self.turn.unlock()?;
        while self.is_wanted()? {
            sleep(LOOK).await;
        }
        lock(&self.turn).await
    }

    /// Gives the turn back to the pod that has lent it, and waits until that has ended
    pub(crate) async fn give_back(&self) -> Result<()> {
        self.turn.unlock()?;
        // The other pod is blocked on the lock. A look at WISH would seem to it like a third pod.
        sleep(RETURN).await;
        lock(&self.turn).await
    }

    fn is_wanted(&self) -> Result<bool> {
        match self.wish.try_lock() {
            Ok(()) => Ok(self.wish.unlock().map(|()| false)?),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error).context("cannot look for another pod"),
        }
    }
}

async fn lock(file: &File) -> Result<()> {
    let file = file.try_clone()?;
    let locked = tokio::task::spawn_blocking(move || file.lock()).await?;
    locked.context("cannot wait for another pod")
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn old_pod_lends_its_turn_and_gets_it_back_when_the_new_one_ends() {
        let directory = tempfile::tempdir().unwrap();
        let old = Turn::take(directory.path()).await.unwrap();
        assert!(old.wanted().now_or_never().is_none());
        let mut taking = Box::pin(Turn::take(directory.path()));
        tokio::select! {
            _turn = &mut taking => panic!("two pods have the turn"),
            wanted = old.wanted() => wanted.unwrap(),
        }
        let mut lending = Box::pin(old.lend());
        let new = tokio::select! {
            new = taking => new.unwrap(),
            _back = &mut lending => panic!("the old pod has kept the turn"),
        };
        assert!(new.wanted().now_or_never().is_none());
        drop(new);
        lending.await.unwrap();
    }

    #[tokio::test]
    async fn new_pod_gives_the_turn_back_and_gets_it_when_the_old_one_ends() {
        let directory = tempfile::tempdir().unwrap();
        let old = Turn::take(directory.path()).await.unwrap();
        let mut lending = Box::pin(async { old.wanted().await.and(old.lend().await) });
        let new = tokio::select! {
            new = Turn::take(directory.path()) => new.unwrap(),
            _back = &mut lending => panic!("the old pod has kept the turn"),
        };
        let mut waiting = Box::pin(new.give_back());
        tokio::select! {
            back = lending => back.unwrap(),
            _turn = &mut waiting => panic!("the new pod has kept the turn"),
        }
        assert!(old.wanted().now_or_never().is_none());
        drop(old);
        waiting.await.unwrap();
    }
}
