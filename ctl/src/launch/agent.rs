//! State of weave-docker for `status`: its process, and the sockets that it serves.

use std::path::Path;

use super::docker::running_for;
use super::launch_files::WEAVE_DOCKER;
use super::systemd;
use crate::docker::{SOCKET, listen_addresses};
use crate::host_status::{Agent, AgentState};
use crate::socket_test::{Service, SocketTest};

/// Finds the weave-docker of the weaved behind this socket; None without a launch
pub(crate) fn find_agent(socket: &Path) -> Option<Agent> {
    if let Some(process) = running_for(socket) {
        let listening = listen_addresses();
        // Without a client's certificate, only the other sockets can be tested.
        let proxy = listening.iter().find(|one| !one.tls);
        let test = |address: Option<String>, service| SocketTest::start(address.as_deref(), service);
        let [engine, driver, proxy] = [
            test(process.option("docker", SOCKET), Service::Docker),
            test(
                process.option("docker-plugin", options::DEFAULT_PLUGIN),
                Service::WeaveDocker,
            ),
            test(proxy.map(|one| one.host.to_string()), Service::WeaveDocker),
        ]
        .map(|result| result());
        return Some(Agent {
            state: AgentState::Running,
            listening: listening.iter().map(ToString::to_string).collect(),
            engine,
            driver,
            proxy,
        });
    }
    WEAVE_DOCKER.exist_for(socket).then(|| {
        let engine = SocketTest::of_docker(WEAVE_DOCKER.flag("--docker=").as_deref().unwrap_or(SOCKET));
        let has_docker = engine.as_ref().is_some_and(|engine| engine.error.is_none());
        Agent {
            state: match systemd::starts_docker() && !has_docker {
                true => AgentState::WaitingForDocker,
                false => AgentState::NotRunning,
            },
            listening: Vec::new(),
            engine,
            driver: None,
            proxy: None,
        }
    })
}
