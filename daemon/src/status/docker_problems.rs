//! Problems of weave-docker and Docker, for the status that other hosts ask for.
//!
//! Only weavectl knows what it has launched, so `weavectl status` is the one judge, here as for the operator. It runs
//! in the background, and only while somebody asks: an answer has the result of the previous run.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api::{Problem, ProblemKind};
use serde::Deserialize;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use netfilter::subprocess;

const PROGRAM: &str = "weavectl";

/// Minimum time between two runs
const PAUSE: Duration = Duration::from_secs(3);

/// Maximum age of a result: the dashboard of a large network asks each host only every few minutes
const VALID: Duration = Duration::from_secs(300);

const TIMEOUT: Duration = Duration::from_secs(30);

/// Latest findings of weavectl
#[derive(Debug, Clone)]
pub(crate) struct DockerProblems {
    /// Flag with the socket of this weaved
    socket: String,
    latest: watch::Sender<(Vec<Problem>, Instant)>,
    /// Taken during a run and the pause after it
    turn: Arc<Semaphore>,
}

impl DockerProblems {
    pub(crate) fn new(socket: &Path) -> Self {
        Self {
            socket: format!("--socket={}", socket.display()),
            latest: watch::Sender::new((Vec::new(), Instant::now())),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the latest findings, and begins to renew them
    pub(crate) fn latest(&self) -> Vec<Problem> {
        if let Ok(turn) = Arc::clone(&self.turn).try_acquire_owned() {
            let this = self.clone();
            tokio::spawn(async move {
                match this.find().await {
                    Ok(problems) => drop(this.latest.send_replace((problems, Instant::now()))),
                    Err(error) => log::debug!("no state of weave-docker from {PROGRAM}: {error}"),
                }
                tokio::time::sleep(PAUSE).await;
                drop(turn);
            });
        }
        let (problems, at) = self.latest.borrow().clone();
        if at.elapsed() < VALID {
            problems
        } else {
            Vec::new()
        }
    }

    async fn find(&self) -> anyhow::Result<Vec<Problem>> {
        let beside = std::env::current_exe()?.with_file_name(PROGRAM);
        let program = beside.to_str().filter(|_| beside.exists()).unwrap_or(PROGRAM);
        let status =
            subprocess::run(program, &["status", "--format=json", &self.socket], "", TIMEOUT).await?;
        Ok(of_docker(&status)?)
    }
}

/// Returns the problems in the output of weavectl that weaved does not find itself
fn of_docker(status: &str) -> serde_json::Result<Vec<Problem>> {
    #[derive(Deserialize)]
    struct Status {
        problems: Vec<Problem>,
    }

    let Status { mut problems } = serde_json::from_str(status)?;
    problems.retain(|problem| matches!(problem.kind, ProblemKind::WeaveDocker | ProblemKind::Docker));
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_of_weaved_are_not_repeated() {
        let problems = ["store", "weave_docker", "docker"]
            .map(|kind| serde_json::json!({ "kind": kind, "subject": kind, "message": "fails" }));
        let status = serde_json::json!({ "version": "1", "problems": problems }).to_string();
        let kinds: Vec<_> = of_docker(&status)
            .unwrap()
            .iter()
            .map(|problem| problem.kind)
            .collect();
        assert_eq!(kinds, [ProblemKind::WeaveDocker, ProblemKind::Docker]);
    }
}
