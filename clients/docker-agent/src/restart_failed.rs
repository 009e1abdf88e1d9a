//! Starts containers that Docker should have started by itself, and could not because weaved or this program did not
//! run.
//!
//! Docker tries once at its own start, and once after the end of a container's process. After a failure, it leaves the
//! container stopped.

use std::sync::Arc;
use std::time::Duration;

use api::{FailedStart, routes};
use api_client::Client;
use hyper::Method;
use serde::Deserialize;
use tokio::time::Instant;

use crate::body::error_line;
use crate::dockerd::{DockerError, Dockerd, percent_encoded};
use crate::endpoint_cache::EndpointCache;
use crate::last_addresses::DEFERRED;
use crate::network::DRIVER;
use crate::weaved::UNAVAILABLE;

/// Polling interval while weaved or Docker is unavailable
const PAUSE: Duration = Duration::from_millis(500);
/// Minimum interval between retries: a ready weaved may not accept endpoints yet
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Filter for stopped containers
const STOPPED: &str = r#"{"status":["created","exited"]}"#;

/// Starts containers again whose automatic start failed
#[derive(Debug)]
pub(crate) struct FailedStartRetrier {
    /// Docker
    pub(crate) docker: Dockerd,
    /// weaved
    pub(crate) weaved: Client,
    /// Has the requests for recovery
    pub(crate) cache: Arc<EndpointCache>,
}

impl FailedStartRetrier {
    /// Recovers at each request, as soon as weaved is ready
    ///
    /// Cancel-safe: the next run finds the same containers.
    pub(crate) async fn run(self) {
        loop {
            self.cache.wait_for_recovery().await;
            // The removals come first, because they free the addresses that the containers had.
            while !self.is_weaved_ready().await || self.cache.repeat_removals(&self.weaved).await.is_err() {
                tokio::time::sleep(PAUSE).await;
            }
            let next = Instant::now() + RETRY_INTERVAL;
            while let Err(error) = self.start_all().await {
                log::debug!("cannot list stopped containers: {}", error_line(&error));
                tokio::time::sleep(PAUSE).await;
            }
            tokio::time::sleep_until(next).await;
        }
    }

    async fn is_weaved_ready(&self) -> bool {
        let health = self.weaved.call(&routes::HEALTH).await;
        health.is_ok_and(|health| health.ready)
    }

    /// Tells weaved whose start it has refused, since Docker names no container to its drivers
    async fn name_in_status(&self, container: &Container) {
        if container.state.error.contains(UNAVAILABLE) {
            let name = container.name.trim_start_matches('/').to_owned();
            let mut failed = FailedStart::new(name, container.state.error.clone());
            failed.by_weaved = true;
            let _may_be_an_earlier_release = self.weaved.call_with(&routes::FAILED_START, &failed).await;
        }
    }

    async fn start_all(&self) -> Result<(), DockerError> {
        let path = format!("/containers/json?all=1&filters={}", percent_encoded(STOPPED));
        let stopped: Vec<Listed> = self.docker.get(&path).await?;
        let (mut failed, mut dependent) = (Vec::new(), Vec::new());
        for Listed { id } in stopped {
            let inspected = self.docker.get(&format!("/containers/{id}/json")).await;
            let container: Container = match inspected {
                Ok(container) => container,
                Err(error) if error.is_not_found() => continue,
                Err(error) => return Err(error),
            };
            self.name_in_status(&container).await;
            if container.should_retry() {
                failed.push(id);
            } else if container.lacked_another() {
                dependent.push(id);
            }
        }
        if failed.is_empty() {
            return Ok(());
        }
        // Docker lists the newest first, and the oldest are those that others depend on.
        for id in failed.iter().rev().chain(dependent.iter().rev()) {
            let _turn = self.cache.last_addresses.take_turn(id).await;
            let start = format!("/containers/{id}/start");
            match self.docker.request(Method::POST, &start, None).await {
                Ok(_empty) => log::info!("started container {id} after Docker failed to start it"),
                Err(error) => log::warn!("cannot start container {id}: {}", error_line(&error)),
            }
        }
        Ok(())
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    id: String,
}

/// Data that determines a retry
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    #[serde(default)]
    name: String,
    state: State,
    host_config: HostConfig,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    /// Error of the last start, if it failed
    #[serde(default)]
    error: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HostConfig {
    restart_policy: RestartPolicy,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RestartPolicy {
    #[serde(default)]
    name: String,
}

impl Container {
    /// Returns true if Docker should have started the container, and the driver or weaved was unavailable
    fn should_retry(&self) -> bool {
        let no_driver = format!("plugin \"{DRIVER}\"");
        let no_socket = format!("{DRIVER}.sock");
        self.has_failed_with(&[UNAVAILABLE, DEFERRED, &no_driver, &no_socket])
    }

    /// Returns true if Docker should have started the container, which shares the network of another or links to it
    fn lacked_another(&self) -> bool {
        self.has_failed_with(&["non running container", "non-running container"])
    }

    fn has_failed_with(&self, texts: &[&str]) -> bool {
        let is_automatic = matches!(
            self.host_config.restart_policy.name.as_str(),
            "always" | "unless-stopped" | "on-failure"
        );
        is_automatic && texts.iter().any(|text| self.state.error.contains(text))
    }
}

#[cfg(test)]
mod tests {
    use api::DockerHost;
    use serde_json::{Value, json};
    use tempfile::tempdir;

    use super::*;
    use crate::testing::{in_time, mock_server};

    const UNAVAILABLE_ERROR: &str = "failed to create endpoint a1 on network weave: NetworkDriver.CreateEndpoint: \
        weaved is unavailable: it does not run on this host";

    fn inspected(policy: &str, error: &str) -> Value {
        json!({
            "State": {"Status": "exited", "Error": error},
            "HostConfig": {"RestartPolicy": {"Name": policy, "MaximumRetryCount": 0}},
        })
    }

    fn should_retry(policy: &str, error: &str) -> bool {
        let container: Container = serde_json::from_value(inspected(policy, error)).unwrap();
        container.should_retry()
    }

    #[test]
    fn retries_only_automatic_starts_without_weaved() {
        for policy in ["always", "unless-stopped", "on-failure"] {
            assert!(should_retry(policy, UNAVAILABLE_ERROR), "{policy}");
        }
        for policy in ["no", ""] {
            assert!(!should_retry(policy, UNAVAILABLE_ERROR), "{policy}");
        }
        for error in ["", "driver failed programming external connectivity"] {
            assert!(!should_retry("always", error), "{error}");
        }
    }

    fn docker(path: &str) -> Value {
        match path.split('?').next().unwrap() {
            "/containers/json" => json!([{"Id": "c1"}, {"Id": "c2"}]),
            "/containers/c1/json" => inspected("no", UNAVAILABLE_ERROR),
            "/containers/c2/json" => inspected("always", UNAVAILABLE_ERROR),
            _other => Value::Null,
        }
    }

    #[tokio::test]
    async fn starts_containers_each_time_weaved_is_ready_again() {
        let directory = tempdir().unwrap();
        let cache = Arc::new(EndpointCache::default());
        let retrier = FailedStartRetrier {
            docker: Dockerd::new(DockerHost::Unix(directory.path().join("docker.sock"))),
            weaved: crate::weaved::client(&directory.path().join("weaved.sock")),
            cache: Arc::clone(&cache),
        };
        let mut requests = mock_server(&directory.path().join("docker.sock"), docker);
        let _health = mock_server(
            &directory.path().join("weaved.sock"),
            |_path| json!({"ready": true, "pid": 1, "version": "1"}),
        );
        let running = tokio::spawn(retrier.run());
        for _time in 0..2 {
            cache.request_recovery();
            loop {
                let (path, _body) = in_time("request to Docker", requests.recv()).await.unwrap();
                assert_ne!(path, "/containers/c1/start");
                if path == "/containers/c2/start" {
                    break;
                }
            }
        }
        running.abort();
    }
}
