//! Lookup of a Docker container by its name, its id, or the beginning of its id.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use ::docker::connected::{Connected, Network, Networks};
use ::docker::memberships::is_user_defined;
use ::docker::names::{ContainerNames, in_domain};
use anyhow::{Context as _, Result, bail};
use api::{Attachment, ContainerSpec};
use model::ContainerId;
use serde::Deserialize;

use super::files::Files;
use super::{SOCKET, docker, run_client};
use crate::netns;

/// Name of our network driver in Docker
const DRIVER: &str = "weave";
/// A running Docker container
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DockerContainer {
    /// Its network namespace
    pub(crate) spec: ContainerSpec,
    /// Its ids in weaved, one for each current or future attachment
    pub(crate) ids: Vec<ContainerId>,
    /// Its id in Docker
    pub(crate) docker_id: ContainerId,
    /// Its name in Docker
    name: String,
    /// Id of its image
    pub(super) image: String,
    /// Its labels, with those of its image; weaved gets [`Self::policy_labels`]
    pub(crate) labels: api::Labels,
    /// Its files for name resolution
    pub(crate) files: Files,
}

impl DockerContainer {
    /// Returns the full DNS name in a domain; nothing if the container has no valid name
    pub(crate) fn name_in(&self, domain: &str) -> Option<String> {
        let names = ContainerNames {
            name: &self.name,
            hostname: &self.files.hostname,
            domainname: &self.files.domainname,
        };
        in_domain(names, domain)
    }

    /// Returns true if its host name has a domain
    pub(crate) fn has_domain(&self) -> bool {
        !self.files.domainname.is_empty() || self.files.hostname.trim_end_matches('.').contains('.')
    }

    /// Returns the name for a weaved without DNS, which keeps it for a later run; a single label fits any domain
    pub(crate) fn name_for_later(&self) -> Option<String> {
        let domain = model::Domain::default();
        let name = self.name_in(domain.as_str())?;
        let label = domain.host(&name).filter(|host| !host.contains('.'));
        Some(label.unwrap_or(&name).to_owned())
    }
}

/// Finds a Docker container; returns nothing for a name of `ip netns`, or if Docker has no such container
pub(crate) fn find(
    spec: &ContainerSpec,
    attached: impl FnOnce() -> Result<Vec<Attachment>>,
) -> Result<Option<DockerContainer>> {
    let ContainerSpec::Name(name) = spec else {
        return Ok(None);
    };
    if netns::exists(name) || !may_have_docker() {
        return Ok(None);
    }
    let Some(text) = inspect(name)? else {
        return Ok(None);
    };
    if let Some(machine) = super::remote() {
        bail!(
            "container {name} is on {machine}, which DOCKER_HOST or Docker's context names; run the command there"
        );
    }
    let inspected: Inspected = serde_json::from_str(&text)
        .with_context(|| format!("unexpected output of docker inspect for container {name}"))?;
    let networks = networks(&inspected)?;
    let attached = attached()?;
    let mut found = inspected.found(name, &networks, &attached)?;
    if !attached.iter().any(|one| found.ids.contains(&one.container)) {
        let shared = ids_in_netns(&found.spec, &attached);
        if !shared.is_empty() {
            found.ids = shared;
        }
    }
    Ok(Some(found))
}

/// Returns the ids of running containers by the MAC addresses of their interfaces; none without Docker
pub(crate) fn ids_by_mac() -> BTreeMap<model::Mac, String> {
    let running = super::remote().is_none().then(|| docker(&["ps", "--quiet"]).ok());
    let running = running.flatten().unwrap_or_default();
    let mut line = vec![
        "inspect",
        "--format={{.Id}}{{range .NetworkSettings.Networks}} {{.MacAddress}}{{end}}",
    ];
    line.extend(running.split_whitespace());
    let mut ids = BTreeMap::new();
    for line in docker(&line).unwrap_or_default().lines() {
        let (id, macs) = line.split_once(' ').unwrap_or_default();
        ids.extend(
            macs.split(' ')
                .filter_map(|mac| Some((mac.parse().ok()?, id.to_owned()))),
        );
    }
    ids
}

/// Returns the ids of attached containers in the same network namespace, which `--net=container:` shares
fn ids_in_netns(spec: &ContainerSpec, attached: &[Attachment]) -> Vec<ContainerId> {
    let file = |path: &str| {
        let file = std::fs::metadata(path).ok()?;
        Some((file.dev(), file.ino()))
    };
    let ContainerSpec::Path(own) = spec else {
        return Vec::new();
    };
    let Some(own) = file(own) else {
        return Vec::new();
    };
    let is_same = |one: &&Attachment| one.netns.as_deref().and_then(file) == Some(own);
    let same = attached.iter().filter(is_same);
    same.map(|one| one.container.clone()).collect()
}

/// Returns true if Docker may be installed: without it, `docker` takes long to fail
fn may_have_docker() -> bool {
    let is_configured = ["DOCKER_HOST", "DOCKER_CONTEXT"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let config = super::remote::config_directory();
    let has_contexts = config.is_some_and(|config| config.join("contexts").exists());
    is_configured || has_contexts || Path::new(SOCKET).exists()
}

/// Returns the output of `docker inspect`; nothing without Docker, or without such a container
fn inspect(name: &str) -> Result<Option<String>> {
    let output = match run_client(&["inspect", "--type=container", "--format={{json .}}", "--", name]) {
        Ok(output) => output,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).context("cannot run docker"),
    };
    if output.status.success() {
        return Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned()));
    }
    if !is_inaccessible() {
        // No such container, or no Docker
        return Ok(None);
    }
    bail!(
        "docker inspect {name}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    )
}

/// Returns true if Docker runs, but its client cannot use it, for example without the permission
fn is_inaccessible() -> bool {
    if docker(&["version", "--format={{.Server.Version}}"]).is_ok() {
        return false;
    }
    let connection = UnixStream::connect(SOCKET).map_err(|error| error.kind());
    !matches!(
        connection,
        Err(ErrorKind::NotFound | ErrorKind::ConnectionRefused)
    )
}

/// Returns the container's networks of our driver
fn networks(of: &Inspected) -> Result<Networks> {
    let ids = of.custom_networks();
    if ids.is_empty() {
        return Ok(Networks::default());
    }
    let mut line = vec!["network", "inspect", "--"];
    line.extend(ids.iter().map(AsRef::<str>::as_ref));
    let output = run_client(&line).context("cannot run docker")?;
    // If a network was removed meanwhile, docker fails but prints the others.
    let all: Vec<Network> = serde_json::from_slice(&output.stdout)
        .with_context(|| format!("unexpected output of docker network inspect {}", ids.join(" ")))?;
    Ok(Networks::of(DRIVER, all))
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Inspected {
    id: ContainerId,
    #[serde(default)]
    name: String,
    #[serde(default)]
    image: String,
    state: State,
    #[serde(default)]
    config: Config,
    #[serde(default)]
    host_config: HostConfig,
    #[serde(default)]
    network_settings: NetworkSettings,
    #[serde(default)]
    hosts_path: PathBuf,
    #[serde(default)]
    resolv_conf_path: PathBuf,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    #[serde(default)]
    running: bool,
    #[serde(default)]
    pid: u32,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Config {
    hostname: String,
    domainname: String,
    labels: Option<api::Labels>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HostConfig {
    network_mode: String,
    dns: Option<Vec<String>>,
    dns_search: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct NetworkSettings {
    sandbox_key: Option<String>,
    networks: Option<BTreeMap<String, Option<Connected>>>,
}

impl Inspected {
    fn found(self, name: &str, networks: &Networks, attached: &[Attachment]) -> Result<DockerContainer> {
        if self.host_config.network_mode == "host" {
            bail!(
                "container {name} uses the host's network namespace, which cannot be attached; \
                use weavectl expose to give the host addresses"
            );
        }
        if !self.state.running || self.state.pid == 0 {
            bail!("container {name} is not running; start it first");
        }
        let is_attached = |id: &ContainerId| attached.iter().any(|one| one.container == *id);
        // The container's own id comes first: the others change with each start.
        // That in the proxy's options may belong to a container from which they were copied.
        let by_networks = self
            .connected()
            .filter(|one| !one.is_by_proxy())
            .filter_map(|one| one.container_key(networks)?.parse().ok());
        let mut ids: Vec<ContainerId> = Vec::new();
        for id in std::iter::once(self.id.clone()).chain(by_networks) {
            if is_attached(&id) && !ids.contains(&id) {
                ids.push(id);
            }
        }
        if ids.is_empty() {
            ids.push(self.id.clone());
        }
        let has_resolver = !self.custom_networks().is_empty();
        let sandbox_with_resolver = self.network_settings.sandbox_key.filter(|_path| has_resolver);
        let is_set = |list: Option<Vec<String>>| list.is_some_and(|list| !list.is_empty());
        Ok(DockerContainer {
            spec: ContainerSpec::Path(format!("/proc/{}/ns/net", self.state.pid)),
            ids,
            docker_id: self.id,
            name: self.name,
            image: self.image,
            labels: self.config.labels.unwrap_or_default(),
            files: Files {
                hosts: self.hosts_path,
                resolv_conf: self.resolv_conf_path,
                hostname: self.config.hostname,
                domainname: self.config.domainname,
                has_custom_dns: is_set(self.host_config.dns),
                has_custom_search: is_set(self.host_config.dns_search),
                has_no_network: self.host_config.network_mode == "none",
                sandbox_with_resolver,
            },
        })
    }

    /// Returns its connections to networks
    fn connected(&self) -> impl Iterator<Item = &Connected> {
        let networks = self.network_settings.networks.iter().flatten();
        networks.filter_map(|(_name, connected)| connected.as_ref())
    }

    /// Returns the ids of networks other than Docker's default ones
    fn custom_networks(&self) -> Vec<&str> {
        let networks = self.network_settings.networks.iter().flatten();
        let others = networks.filter(|(name, _connected)| is_user_defined(name));
        let ids = others.filter_map(|(_name, connected)| Some(connected.as_ref()?.network_id.as_str()));
        ids.filter(|id| !id.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const ID: &str = "7e83f5abb7575f30440b528e72590664b1fb717a5843a59a09f6c819b87fd413";

    fn inspected(change: impl FnOnce(&mut Value)) -> Inspected {
        let mut value = json!({
            "Id": ID,
            "Name": "/a1",
            "State": { "Running": true, "Pid": 4711 },
            "Config": { "Hostname": "7e83f5abb757", "Domainname": "" },
            "HostConfig": { "NetworkMode": "default", "Dns": [], "DnsSearch": null },
            "NetworkSettings": { "Networks": { "bridge": {
                "NetworkID": "n0", "IPAddress": "172.17.0.2",
                "EndpointID": "5152e3a0e71a3b81c7fd4f8619de5188817c8ac3c20d383d9f53d9624f0eb017",
                "DriverOpts": null,
            } } },
            "HostsPath": "/d/hosts",
        });
        change(&mut value);
        serde_json::from_value(value).unwrap()
    }

    fn networks() -> Networks {
        let all = json!([
            { "Id": "n1", "Driver": "weave", "IPAM": { "Driver": "null" } },
            { "Id": "n2", "Driver": "weave", "IPAM": { "Driver": "weave" } },
        ]);
        Networks::of(DRIVER, serde_json::from_value::<Vec<Network>>(all).unwrap())
    }

    fn attached(ids: &[&str]) -> Vec<Attachment> {
        let one = |id: &&str| json!({ "container": id, "mac": "02:00:00:00:00:01", "addresses": [] });
        serde_json::from_value(ids.iter().map(one).collect()).unwrap()
    }

    fn ids(found: &DockerContainer) -> Vec<&str> {
        found.ids.iter().map(ContainerId::as_str).collect()
    }

    #[test]
    fn finds_running_container_by_process_and_id() {
        let found = inspected(|_| {}).found("a1", &networks(), &[]).unwrap();
        assert_eq!(found.spec, ContainerSpec::Path("/proc/4711/ns/net".to_owned()));
        assert_eq!(ids(&found), [ID]);
        assert_eq!(found.name_in("weave.local.").as_deref(), Some("a1.weave.local"));
        assert_eq!(found.files.hosts, Path::new("/d/hosts"));
        assert!(!found.files.has_custom_dns && !found.files.has_no_network);
        assert!(
            inspected(|_| {}).custom_networks().is_empty(),
            "no request to Docker"
        );
    }

    #[test]
    fn prefers_hostname_inside_the_domain() {
        for (hostname, domainname, name) in [
            ("web", "weave.local", "web.weave.local"),
            ("web.weave.local", "", "web.weave.local"),
            ("web", "example.org", "a1.weave.local"),
            ("web", "", "a1.weave.local"),
        ] {
            let found = inspected(|value| {
                value["Config"] = json!({ "Hostname": hostname, "Domainname": domainname });
            });
            let found = found.found("a1", &networks(), &[]).unwrap();
            assert_eq!(found.name_in("weave.local.").as_deref(), Some(name));
        }
    }

    #[test]
    fn uses_ids_of_existing_attachments() {
        let on_both = || {
            inspected(|value| {
                let networks = &mut value["NetworkSettings"]["Networks"];
                networks["a"] = json!({ "NetworkID": "n1", "EndpointID": "aaaaaaaaaaaabbbb" });
                networks["b"] = json!({ "NetworkID": "n2", "EndpointID": "e2", "IPAddress": "10.3.0.2", "DriverOpts": {} });
            })
        };
        assert_eq!(on_both().custom_networks(), ["n1", "n2"]);
        for (attachments, expected) in [
            (&[][..], &[ID][..]),
            (&["endpoint:aaaaaaaaaaaa"], &["endpoint:aaaaaaaaaaaa"]),
            (&["address:10.3.0.2"], &["address:10.3.0.2"]),
            (
                &["address:10.3.0.2", "endpoint:aaaaaaaaaaaa", ID, "other"],
                &[ID, "endpoint:aaaaaaaaaaaa", "address:10.3.0.2"],
            ),
            // Ids that belong to Docker's bridge.
            (&["endpoint:5152e3a0e71a", "address:172.17.0.2"], &[ID]),
        ] {
            let found = on_both()
                .found("a1", &networks(), &attached(attachments))
                .unwrap();
            assert_eq!(ids(&found), expected, "{attachments:?}");
        }
    }

    #[test]
    fn refuses_stopped_container_and_host_network() {
        struct Case {
            field: &'static str,
            change: Value,
            expected: &'static str,
        }
        for Case {
            field,
            change,
            expected,
        } in [
            Case {
                field: "State",
                change: json!({ "Running": false, "Pid": 0 }),
                expected: "is not running",
            },
            Case {
                field: "HostConfig",
                change: json!({ "NetworkMode": "host" }),
                expected: "uses the host's network namespace",
            },
        ] {
            let error = inspected(|value| value[field] = change).found("a1", &networks(), &[]);
            let error = error.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
