//! Relevant parts of a container's inspection.

use std::collections::BTreeMap;

use docker::connected::{Connected, Network};
use docker::memberships::{Connections, Memberships, is_user_defined};
use docker::names::{ContainerNames, in_domain};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::dockerd::{DockerError, Dockerd};

/// A container of Docker with its labels
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Labeled {
    #[serde(default)]
    pub(crate) id: String,
    /// Id of its image
    #[serde(rename = "ImageID", default)]
    pub(crate) image: String,
    pub(crate) labels: Option<api::Labels>,
}

/// Inspection of a container
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Container {
    #[serde(deserialize_with = "or_empty")]
    id: String,
    #[serde(deserialize_with = "or_empty")]
    name: String,
    /// Id of its image
    #[serde(deserialize_with = "or_empty")]
    image: String,
    #[serde(deserialize_with = "or_empty")]
    config: Config,
    #[serde(deserialize_with = "or_empty")]
    host_config: HostConfig,
    #[serde(deserialize_with = "or_empty")]
    state: State,
    #[serde(deserialize_with = "or_empty")]
    network_settings: Settings,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Config {
    #[serde(deserialize_with = "or_empty")]
    hostname: String,
    #[serde(deserialize_with = "or_empty")]
    domainname: String,
    #[serde(deserialize_with = "or_empty")]
    labels: api::Labels,
    #[serde(deserialize_with = "or_empty")]
    exposed_ports: BTreeMap<String, IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HostConfig {
    #[serde(deserialize_with = "or_empty")]
    restart_policy: RestartPolicy,
    #[serde(deserialize_with = "or_empty")]
    auto_remove: bool,
    #[serde(deserialize_with = "or_empty")]
    network_mode: String,
    #[serde(deserialize_with = "or_empty")]
    pid_mode: String,
    #[serde(deserialize_with = "or_empty")]
    ipc_mode: String,
    #[serde(deserialize_with = "or_empty")]
    links: Vec<String>,
    #[serde(deserialize_with = "or_empty")]
    dns: Vec<String>,
    #[serde(deserialize_with = "or_empty")]
    port_bindings: BTreeMap<String, Option<Vec<PortBinding>>>,
    #[serde(deserialize_with = "or_empty")]
    publish_all_ports: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct PortBinding {
    #[serde(deserialize_with = "or_empty")]
    host_ip: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct State {
    running: bool,
    paused: bool,
    restarting: bool,
    /// Error of the last start, if it has failed
    error: String,
    started_at: String,
    health: Option<Health>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Health {
    status: String,
}

impl Health {
    /// Docker sends no event for the checks that fail during the start, so that whole time counts
    fn is_failing(&self) -> bool {
        ["starting", "unhealthy"].contains(&self.status.as_str())
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct RestartPolicy {
    #[serde(deserialize_with = "or_empty")]
    name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Settings {
    #[serde(deserialize_with = "or_empty")]
    sandbox_key: String,
    #[serde(deserialize_with = "or_empty")]
    networks: Connections,
}

impl Container {
    /// Requests the inspection from Docker
    pub(crate) async fn inspect(docker: &Dockerd, id: &str) -> Result<Self, DockerError> {
        docker.get(&format!("/containers/{id}/json")).await
    }

    /// Returns Docker's id of the container
    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// Returns true if Docker may start the container by itself
    pub(crate) fn has_restart_policy(&self) -> bool {
        !matches!(self.host_config.restart_policy.name.as_str(), "" | "no")
    }

    /// Returns the error of its last start, if that has failed although the container has a restart policy
    pub(crate) fn start_error(&self) -> Option<&str> {
        let has_failed = self.has_restart_policy() && !self.state.running && !self.state.error.is_empty();
        has_failed.then_some(&self.state.error)
    }

    /// Returns the error of its last start; empty if that has succeeded
    pub(crate) fn last_error(&self) -> &str {
        &self.state.error
    }

    /// Returns true in the moment between a failed automatic restart and Docker's note that the container has stopped
    pub(crate) const fn is_about_to_fail(&self) -> bool {
        self.state.restarting && !self.state.error.is_empty()
    }

    pub(crate) fn restarts_always(&self) -> bool {
        self.host_config.restart_policy.name == "always"
    }

    /// Returns the time of its last successful start, as Docker writes it
    pub(crate) fn started_at(&self) -> &str {
        &self.state.started_at
    }

    /// Returns the names or ids of the containers without which Docker does not start it
    pub(crate) fn dependencies(&self) -> impl Iterator<Item = &str> {
        let host = &self.host_config;
        let modes = [&host.network_mode, &host.pid_mode, &host.ipc_mode].into_iter();
        let linked = host.links.iter().filter_map(|link| link.split(':').next());
        modes
            .filter_map(|mode| mode.strip_prefix("container:"))
            .chain(linked)
    }

    /// Returns true if its label asks shared names to leave it out in its present state
    pub(crate) fn leaves_shared_names(&self) -> bool {
        let label = self.config.labels.get(api::HEALTHY_ONLY_LABEL);
        let is_unhealthy = self.state.health.as_ref().is_some_and(Health::is_failing);
        label.is_some_and(|value| !api::is_switched_off(value))
            && self.state.running
            && (self.state.paused || is_unhealthy)
    }

    /// Returns true if it is connected to a network, whether or not it runs
    pub(crate) fn is_on(&self, network: &Network) -> bool {
        self.network_settings
            .networks
            .keys()
            .any(|reference| network.is_called(reference))
    }

    /// Returns the id that the proxy has written into its options, or into those from which they were copied
    pub(crate) fn id_in_options(&self) -> Option<&str> {
        self.connected()
            .find_map(Connected::request_of_proxy)
            .map(|(id, _addresses)| id)
    }

    /// Returns true if Docker removes the container when it stops
    pub(crate) const fn is_removed_at_end(&self) -> bool {
        self.host_config.auto_remove
    }

    /// Returns true if it has an endpoint on any network
    pub(crate) fn runs(&self) -> bool {
        self.connected()
            .any(|connected| !connected.endpoint_id.is_empty())
    }

    /// Returns true if it is on a network that is neither one of Docker's own nor joined through the proxy
    pub(crate) fn may_use_driver_directly(&self) -> bool {
        self.network_settings.networks.iter().any(|(name, connected)| {
            is_user_defined(name) && !connected.as_ref().is_some_and(Connected::is_by_proxy)
        })
    }

    pub(crate) fn hostname(&self) -> &str {
        &self.config.hostname
    }

    pub(crate) const fn has_own_servers(&self) -> bool {
        !self.host_config.dns.is_empty()
    }

    /// Returns true if it publishes a port without an address of the host
    pub(crate) fn has_unbound_ports(&self) -> bool {
        let host = &self.host_config;
        let is_left_to_docker = |port| host.publish_all_ports && !host.port_bindings.contains_key(port);
        self.config.exposed_ports.keys().any(is_left_to_docker)
            || host
                .port_bindings
                .values()
                .flatten()
                .flatten()
                .any(|port| port.host_ip.is_empty())
    }

    /// Returns its networks among all of Docker's
    pub(crate) fn memberships<'a>(&'a self, all: &'a [Network]) -> Memberships<'a> {
        Memberships::new(&self.network_settings.networks, all)
    }

    /// Returns its endpoints on user-defined networks, with the names of these
    pub(crate) fn user_defined_endpoints(&self) -> impl Iterator<Item = (&str, &Connected)> {
        let all = self.network_settings.networks.iter();
        all.filter(|(network, _connected)| is_user_defined(network))
            .filter_map(|(network, connected)| Some((network.as_str(), connected.as_ref()?)))
            .filter(|(_network, connected)| !connected.endpoint_id.is_empty())
    }

    /// Returns the host name if the proxy has made it of Docker's name; a rename leaves it behind
    pub(crate) fn derived_hostname(&self) -> Option<&str> {
        let Config {
            hostname, domainname, ..
        } = &self.config;
        let full = format!("{hostname}.{domainname}");
        let is_derived = self.connected().any(|connected| {
            connected.docker_name().is_some() && connected.name() == Some(full.trim_end_matches('.'))
        });
        is_derived.then_some(hostname)
    }

    /// Returns Docker's name of the container
    pub(crate) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// Returns its id, its image and its labels
    pub(crate) fn labeled(&self) -> Labeled {
        Labeled {
            id: self.id.clone(),
            image: self.image.clone(),
            labels: Some(self.config.labels.clone()),
        }
    }

    /// Returns the same container with an earlier name
    pub(crate) fn with_name(&self, name: &str) -> Self {
        Self {
            id: self.id.clone(),
            name: name.to_owned(),
            config: self.config.clone(),
            ..Self::default()
        }
    }

    /// Returns the full DNS name in a domain; nothing if the container has no valid name
    pub(crate) fn name_in(&self, domain: &str) -> Option<String> {
        let names = ContainerNames {
            name: &self.name,
            hostname: &self.config.hostname,
            domainname: &self.config.domainname,
        };
        in_domain(names, domain)
    }

    /// Returns the path of the container's network namespace, empty unless it runs
    pub(crate) fn netns(&self) -> &str {
        &self.network_settings.sandbox_key
    }

    /// Returns the connection to a network with this name
    pub(crate) fn connected_to(&self, network: &str) -> Option<&Connected> {
        self.network_settings.networks.get(network)?.as_ref()
    }

    /// Returns the connections to networks
    pub(crate) fn connected(&self) -> impl Iterator<Item = &Connected> {
        self.network_settings.networks.values().flatten()
    }
}

/// Deserializes null as the default value
fn or_empty<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_fields_are_empty() {
        for text in [
            "{}",
            r#"{"Name":null,"Config":null,"NetworkSettings":null}"#,
            r#"{"NetworkSettings":{"Networks":null}}"#,
            r#"{"NetworkSettings":{"Networks":{"weave":null}}}"#,
        ] {
            let container: Container = serde_json::from_str(text).unwrap();
            assert_eq!(container.name_in("weave.local"), None);
            assert_eq!(container.connected().count(), 0, "{text}");
        }
    }

    #[test]
    fn shared_names_leave_out_a_container_until_it_is_healthy() {
        for (status, is_left_out) in [
            ("none", false),
            ("starting", true),
            ("healthy", false),
            ("unhealthy", true),
        ] {
            let container = serde_json::json!({
                "Config": {"Labels": {api::HEALTHY_ONLY_LABEL: "true"}},
                "State": {"Running": true, "Health": {"Status": status}},
            });
            let container: Container = serde_json::from_value(container).unwrap();
            assert_eq!(container.leaves_shared_names(), is_left_out, "{status}");
        }
    }

    #[test]
    fn dns_name_comes_from_docker_name() {
        let text = r#"{"Name":"/c1","Config":{"Hostname":"0123456789ab","Domainname":""},
            "NetworkSettings":{"Networks":{"weave":{"EndpointID":"e1","NetworkID":"n1","DriverOpts":null}}}}"#;
        let container: Container = serde_json::from_str(text).unwrap();
        assert_eq!(
            container.name_in("weave.local.").as_deref(),
            Some("c1.weave.local")
        );
        let connected: Vec<_> = container.connected().map(|one| &one.endpoint_id).collect();
        assert_eq!(connected, ["e1"]);
    }
}
