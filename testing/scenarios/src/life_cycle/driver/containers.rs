//! The steps of containers, by each way onto the network.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use lab::command::{Background, run};
use lab::docker::IMAGE;
use lab::wait::wait_until;
use lab::weave::program;
use serde_json::{Value, json};

use super::machine::{DOCKERD, PROXY};
use super::{Driver, PATIENCE};
use crate::cni::Runtime;
use crate::life_cycle::model::Model;
use crate::life_cycle::step::{App, ContainerEvent, ContainerId, Spec, Way};

/// Name of the project's network
const PROJECT: &str = "project";

impl Driver<'_> {
    /// Returns the path of the network namespace of a container; fails if it does not run
    pub(crate) fn namespace_of(&self, container: ContainerId, model: &Model) -> Result<PathBuf> {
        let spec = model.containers[&container].spec;
        if !spec.way.is_docker() {
            return Ok(self.namespaces[&container].namespace().path());
        }
        let state = self.docker_state(container, spec)?;
        ensure!(
            state["Status"] == "running",
            "it is {}: {}",
            state["Status"],
            state["Error"]
        );
        self.host(spec.host)
            .path_inside(&format!("/proc/{}/ns/net", state["Pid"]))
    }

    pub(super) fn start(&mut self, container: ContainerId, spec: Spec) -> Result<()> {
        match spec.way {
            Way::Attach => {
                let name = self.create_namespace(container, spec)?;
                let hostname = format!("--hostname={container}");
                let label = format!("--label=app={}", spec.app);
                self.machines[&spec.host].ctl(&["attach", &hostname, &label, &name])
            }
            Way::Reserved => {
                let name = self.create_namespace(container, spec)?;
                let hostname = format!("--hostname={container}");
                let label = format!("--label=app={}", spec.app);
                let host = self.host(spec.host);
                let reserved = host.ctl_address(&["ipam", "reserve", "moving"])?;
                // The host refuses until it has noticed the loss of the holder's host.
                wait_until("the container gets the reserved address", PATIENCE, || {
                    Ok(host.ctl_address(&["attach", &hostname, &label, "name:moving", &name])? == reserved)
                })
                .map(drop)
            }
            Way::Cni => {
                self.create_namespace(container, spec)?;
                self.call_plugin("ADD", container, spec)?;
                self.label(container, spec, spec.app)
            }
            Way::Podman => {
                self.create_namespace(container, spec)?;
                self.call_as_podman("setup", container, spec)?;
                self.label(container, spec, spec.app)
            }
            Way::Proxy => self.run_in_docker(container, spec, "default"),
            Way::Driver => self.run_in_docker(container, spec, "weave"),
            Way::Project => {
                let machine = self.machine(spec.host);
                if !std::mem::replace(&mut machine.has_project_network, true) {
                    let network = json!({"Name": PROJECT, "Driver": "weave"});
                    machine.call_docker(PROXY, "POST /networks/create", Some(&network))?;
                }
                self.run_in_docker(container, spec, PROJECT)
            }
        }
    }

    pub(super) fn change_container(
        &mut self,
        event: ContainerEvent,
        container: ContainerId,
        model: &Model,
    ) -> Result<()> {
        let state = &model.containers[&container];
        let spec = state.spec;
        let machine = &self.machines[&spec.host];
        if spec.way.is_docker() {
            let request = match event {
                ContainerEvent::Restart => format!("POST /containers/{container}/restart?t=0"),
                ContainerEvent::Remove => format!("DELETE /containers/{container}?force=1"),
                ContainerEvent::Crash => return self.crash_in_docker(container, spec),
            };
            return machine.call_docker(socket_for(spec), &request, None).map(drop);
        }
        if spec.way == Way::Cni {
            self.call_plugin("DEL", container, spec)?;
        } else if spec.way == Way::Podman {
            self.call_as_podman("teardown", container, spec)?;
        } else if event == ContainerEvent::Remove && model.hosts[&spec.host].runs_weaved {
            machine.ctl(&["detach", &self.name_for_weavectl(container, spec)])?;
        }
        self.end_namespace(container)?;
        match event {
            ContainerEvent::Restart => self.start(
                container,
                Spec {
                    app: state.app,
                    ..spec
                },
            ),
            ContainerEvent::Crash | ContainerEvent::Remove => Ok(()),
        }
    }

    pub(super) fn damage(&self, container: ContainerId, model: &Model) -> Result<()> {
        // Nobody but weaved can delete a locked table, whose name ends with a space.
        let script = "nft list tables | sed -n 's/.* weave-[^ ]*$/delete &/p' | nft -f -
            ip -4 address flush to 10.32.0.0/12";
        let namespace = format!("--net={}", self.namespace_of(container, model)?.display());
        lab::command::run_here(&["nsenter", &namespace, "sh", "-e", "-c", script])?
            .ok()
            .map(drop)
    }

    pub(super) fn label(&self, container: ContainerId, spec: Spec, app: App) -> Result<()> {
        let name = self.name_for_weavectl(container, spec);
        self.machines[&spec.host].ctl(&["policy", "label", &name, &format!("app={app}")])
    }

    pub(super) fn name_for_weavectl(&self, container: ContainerId, spec: Spec) -> String {
        match spec.way {
            Way::Attach | Way::Reserved => self.namespaces[&container].namespace().name().to_owned(),
            Way::Cni | Way::Podman | Way::Proxy | Way::Driver | Way::Project => container.to_string(),
        }
    }

    /// Ends a container outside Docker; does nothing for others
    pub(super) fn end_namespace(&mut self, container: ContainerId) -> Result<()> {
        self.processes.remove(&container);
        let ended = self.namespaces.remove(&container);
        ended.map_or(Ok(()), |ended| ended.end())
    }

    /// Returns the name of the namespace
    fn create_namespace(&mut self, container: ContainerId, spec: Spec) -> Result<String> {
        let created = self.lab.container(&container.to_string())?;
        let name = created.namespace().name().to_owned();
        let mut process = self.host(spec.host).command("nsenter");
        process.arg(format!("--net={}", created.namespace().path().display()));
        process.args(["setpriv", "--pdeathsig", "KILL", "sleep", "infinity"]);
        self.processes.insert(container, Background::start(process)?);
        self.namespaces.insert(container, created);
        Ok(name)
    }

    fn call_plugin(&self, command: &str, container: ContainerId, spec: Spec) -> Result<()> {
        let runtime = Runtime {
            host: self.host(spec.host),
            arguments: &format!("K8S_POD_NAME={container}"),
        };
        let interface = (&self.namespaces[&container], "eth0");
        runtime.ok(command, interface, &json!({})).map(drop)
    }

    /// Calls the plugin as netavark does; before the first container of a host, it creates the network
    fn call_as_podman(&mut self, command: &str, container: ContainerId, spec: Spec) -> Result<()> {
        let host = self.host(spec.host).clone();
        let call = |arguments: &[&str], input: &Value| {
            let mut shell = host.command("sh");
            shell.args(["-c", "printf %s \"$0\" | \"$@\"", &input.to_string()]);
            shell
                .arg(program("weave-cni")?)
                .args(arguments)
                .env("WEAVE_SOCKET", host.socket());
            run(shell, PATIENCE)?.ok()
        };
        let network = match self.machine(spec.host).podman_network.take() {
            Some(network) => network,
            None => serde_json::from_str(&call(&["create"], &json!({"name": PROJECT}))?)?,
        };
        let input = json!({
            "container_id": container.to_string(),
            "container_name": container.to_string(),
            "network": network,
            "network_options": {"interface_name": "eth0"},
        });
        self.machine(spec.host).podman_network = Some(network);
        let netns = self.namespaces[&container].namespace().path();
        call(&[command, &netns.to_string_lossy()], &input).map(drop)
    }

    fn run_in_docker(&self, container: ContainerId, spec: Spec, network: &str) -> Result<()> {
        let config = json!({
            "Image": IMAGE,
            "Cmd": ["sleep", "1000000"],
            "Labels": {"app": spec.app.to_string()},
            "HostConfig": {"NetworkMode": network, "RestartPolicy": {"Name": "always"}},
        });
        let machine = &self.machines[&spec.host];
        let create = format!("POST /containers/create?name={container}");
        machine.call_docker(socket_for(spec), &create, Some(&config))?;
        // Half of the proxy's containers go through all later steps as copies, as after an update by a tool.
        if spec.way == Way::Proxy && container.to_string().ends_with(['1', '3', '5', '7', '9']) {
            let mut original =
                machine.call_docker(DOCKERD, &format!("GET /containers/{container}/json"), None)?;
            machine.call_docker(DOCKERD, &format!("DELETE /containers/{container}"), None)?;
            original["Config"]["HostConfig"] = original["HostConfig"].take();
            machine.call_docker(DOCKERD, &create, Some(&original["Config"]))?;
            let endpoint = &original["NetworkSettings"]["Networks"]["weave"];
            let connection = json!({"Container": container.to_string(), "EndpointConfig": endpoint});
            machine.call_docker(DOCKERD, "POST /networks/weave/connect", Some(&connection))?;
        }
        let start = format!("POST /containers/{container}/start");
        machine.call_docker(socket_for(spec), &start, None).map(drop)
    }

    /// Kills the process of a container, and waits until Docker has tried to start it again
    fn crash_in_docker(&self, container: ContainerId, spec: Spec) -> Result<()> {
        let state = self.docker_state(container, spec)?;
        let killed = state["Pid"].as_u64().filter(|pid| *pid > 0);
        let killed = killed.with_context(|| format!("{container} has no process: {state}"))?;
        let mut kill = self.host(spec.host).command("kill");
        kill.args(["-9", &killed.to_string()]);
        run(kill, PATIENCE)?.ok()?;
        let has_tried = || {
            let state = self.docker_state(container, spec)?;
            Ok(state["Status"] == "exited" || (state["Status"] == "running" && state["Pid"] != killed))
        };
        wait_until("Docker follows the restart policy", PATIENCE, has_tried).map(drop)
    }

    fn docker_state(&self, container: ContainerId, spec: Spec) -> Result<Value> {
        let request = format!("GET /containers/{container}/json");
        Ok(self.machines[&spec.host].call_docker(DOCKERD, &request, None)?["State"].take())
    }
}

fn socket_for(spec: Spec) -> &'static str {
    if spec.way == Way::Driver { DOCKERD } else { PROXY }
}
