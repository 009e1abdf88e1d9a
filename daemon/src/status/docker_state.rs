//! The reports of weave-docker about its containers: their starts go to the status, their health and links to DNS.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use api::{ApiError, CodedProblem, DockerState, catalog};

use super::Reporter;
use super::starts::shortened;

/// Time after which a report proves nothing; a silent agent has a problem of its own
const OUTDATED: Duration = Duration::from_secs(30);

/// Maximum number of starts of each kind; other hosts get them with the status
const MAX_STARTS: usize = 16;

/// The starts that are pending or have failed, with the time of their report
#[derive(Debug, Default)]
pub(crate) struct DockerStarts(Mutex<Option<(Instant, Vec<CodedProblem>)>>);

impl DockerStarts {
    /// Adds them to the problems
    pub(super) fn add_problems(&self, found: &mut Vec<CodedProblem>) {
        let reported = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_time, starts)) = reported
            .as_ref()
            .filter(|(time, _starts)| time.elapsed() < OUTDATED)
        {
            found.extend_from_slice(starts);
        }
    }
}

impl Reporter {
    pub(crate) async fn set_docker_state(&self, state: DockerState) -> Result<(), ApiError> {
        *self
            .docker_starts
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), problems(&state)));
        // These end with a stop, unlike the failures that weaved has seen itself.
        self.starts
            .forget(|container| state.pending_starts.contains_key(container));

        let mut hints = dns::Hints::default();
        let records = self.endpoints.borrow().clone();
        for record in records.iter() {
            let id = record.docker_id.as_ref().unwrap_or(&record.id.container);
            for address in api::ipv4_addresses(&record.addresses) {
                hints
                    .unhealthy
                    .extend(state.unhealthy.contains(id).then_some(address));
                for (alias, target) in state.links.get(id.as_str()).into_iter().flatten() {
                    hints
                        .links
                        .entry(alias.to_ascii_lowercase())
                        .or_default()
                        .insert(address, target.to_ascii_lowercase());
                }
            }
        }
        self.control.set_hints(hints).await
    }
}

fn problems(state: &DockerState) -> Vec<CodedProblem> {
    let mut problems = Vec::new();
    for (starts, code, effect, remedy) in [
        (
            &state.pending_starts,
            catalog::START_PENDING,
            "waits for its start",
            "to cancel it",
        ),
        (
            &state.failed_starts,
            catalog::START_FAILED,
            "has not started",
            "start it again, or give it up",
        ),
    ] {
        for (name, error) in starts.iter().take(MAX_STARTS) {
            let name = shortened(name);
            let message = format!(
                "{effect}: {} ({remedy}: docker $(weavectl config) stop {name})",
                shortened(error)
            );
            problems.push(code.problem(name, message));
        }
    }
    problems
}
