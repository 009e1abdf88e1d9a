//! State of weave-docker for `status`: weaved does not know it.

use std::io::ErrorKind;
use std::path::Path;

use api::{DOCKER_PORT, DockerHost};

use super::docker::running_for;
use super::launch_files::WEAVE_DOCKER;
use super::systemd;
use crate::docker::{SOCKET, connect, listen_addresses};
use crate::host_status::{Agent, AgentState, SocketTest};

/// Finds the weave-docker of the weaved behind this socket; None without a launch
pub(crate) fn find_agent(socket: &Path) -> Option<Agent> {
    if let Some(process) = running_for(socket) {
        let test = |option, default| test_socket(&process.option(option, default)?);
        return Some(Agent {
            state: AgentState::Running,
            listening: listen_addresses().iter().map(ToString::to_string).collect(),
            engine: test("docker", SOCKET),
            driver: test("docker-plugin", options::DEFAULT_PLUGIN),
        });
    }
    WEAVE_DOCKER.exist_for(socket).then(|| {
        let engine = test_socket(WEAVE_DOCKER.flag("--docker=").as_deref().unwrap_or(SOCKET));
        let has_docker = engine.as_ref().is_some_and(|engine| engine.error.is_none());
        Agent {
            state: match systemd::starts_docker() && !has_docker {
                true => AgentState::WaitingForDocker,
                false => AgentState::NotRunning,
            },
            listening: Vec::new(),
            engine,
            driver: None,
        }
    })
}

/// Connects to an address in Docker's notation; None if this user has no permission
pub(crate) fn test_socket(address: &str) -> Option<SocketTest> {
    let address = DockerHost::parse(address, DOCKER_PORT).ok()?;
    match connect(&address) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => None,
        result => Some(SocketTest {
            address: address.to_string(),
            error: result.err().map(|error| error.to_string()),
        }),
    }
}
