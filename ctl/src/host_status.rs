//! State of this host: the report of weaved, and weave-docker.

use std::fmt;

use api::{Problem, ProblemKind, StatusReport};
use serde::Serialize;

/// Remedy for a Docker that is not reachable
pub(crate) const START_DOCKER: &str = "start it with: systemctl start docker";

/// State of weave-docker
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Agent {
    pub(crate) state: AgentState,
    /// Listen addresses, such as `tcp://0.0.0.0:12376 tls`
    pub(crate) listening: Vec<String>,
    /// Docker's API; absent if this user cannot test it
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) engine: Option<SocketTest>,
    /// Socket of the network driver; absent if this user cannot test it
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) driver: Option<SocketTest>,
}

/// Result of a connection attempt
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct SocketTest {
    pub(crate) address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

impl fmt::Display for SocketTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.error {
            None => write!(f, "reachable at {}", self.address),
            Some(error) => write!(f, "not reachable at {}: {error}", self.address),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AgentState {
    Running,
    /// systemd will start it with Docker
    WaitingForDocker,
    /// Launched, but no longer running
    NotRunning,
}

/// Output of `weavectl status`; in JSON the report of weaved with one more field
#[derive(Debug, Serialize)]
pub(crate) struct HostStatus {
    #[serde(flatten)]
    pub(crate) weaved: StatusReport,
    #[serde(rename = "docker", skip_serializing_if = "Option::is_none")]
    pub(crate) agent: Option<Agent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) process: Option<WeavedProcess>,
}

/// The process of weaved, as this host sees it
#[derive(Debug, Serialize)]
pub(crate) struct WeavedProcess {
    /// Command line without secrets
    pub(crate) options: String,
    /// Log file, or the command that prints the log
    pub(crate) log: String,
}

impl HostStatus {
    /// Adds weave-docker to the report, and a problem if weave-docker or its Docker does not run
    pub(crate) fn new(mut weaved: StatusReport, agent: Option<Agent>) -> Self {
        if agent
            .as_ref()
            .is_some_and(|agent| agent.state == AgentState::NotRunning)
        {
            weaved.problems.push(Problem {
                kind: ProblemKind::WeaveDocker,
                subject: "weave-docker".to_owned(),
                message:
                    "was launched but is not running, so Docker containers cannot join the network; start it with: \
                          weavectl launch"
                        .to_owned(),
            });
        }
        if let Some(Agent {
            state: AgentState::Running,
            engine: Some(engine),
            ..
        }) = &agent
            && engine.error.is_some()
        {
            weaved.problems.push(Problem {
                kind: ProblemKind::Docker,
                subject: "Docker".to_owned(),
                message: format!("{engine}; {START_DOCKER}"),
            });
        }
        Self {
            weaved,
            agent,
            process: None,
        }
    }
}
