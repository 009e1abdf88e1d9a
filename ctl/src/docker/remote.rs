//! Detection of a Docker on another machine in the environment.

use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use api::{DOCKER_PORT, DockerHost};
use serde_json::Value;

use crate::net_devices;

/// Returns the machine that `DOCKER_HOST` or Docker's context names, unless it is this one
pub(crate) fn remote() -> Option<&'static str> {
    static REMOTE: LazyLock<Option<String>> = LazyLock::new(|| {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let of_context = || endpoint_of_context(&config_directory()?, variable("DOCKER_CONTEXT"));
        let machine = machine(&variable("DOCKER_HOST").or_else(of_context)?)?;
        (!is_this_host(&machine)).then_some(machine)
    });
    REMOTE.as_deref()
}

/// Returns the directory with the settings of Docker's client
pub(super) fn config_directory() -> Option<PathBuf> {
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".docker"));
    std::env::var_os("DOCKER_CONFIG").map(PathBuf::from).or_else(home)
}

/// Reads the files themselves: Docker's client takes longer than most commands
fn endpoint_of_context(directory: &Path, name: Option<String>) -> Option<String> {
    let read = |path: PathBuf| serde_json::from_slice::<Value>(&std::fs::read(path).ok()?).ok();
    let current = || {
        Some(
            read(directory.join("config.json"))?["currentContext"]
                .as_str()?
                .to_owned(),
        )
    };
    let name = name.or_else(current)?;
    let contexts = std::fs::read_dir(directory.join("contexts/meta")).ok()?.flatten();
    let mut contexts = contexts.filter_map(|entry| read(entry.path().join("meta.json")));
    let context = contexts.find(|context| context["Name"] == name)?;
    Some(context["Endpoints"]["docker"]["Host"].as_str()?.to_owned())
}

/// Returns the name or address in an endpoint, without a user or a password; nothing for a socket
fn machine(endpoint: &str) -> Option<String> {
    let (scheme, rest) = endpoint.split_once("://").unwrap_or(("tcp", endpoint));
    if !["tcp", "ssh", "http", "https"].contains(&scheme) {
        return None;
    }
    let authority = rest.rsplit('@').next()?.split('/').next()?;
    match DockerHost::parse(&format!("tcp://{authority}"), DOCKER_PORT)
        .ok()?
        .for_clients()
    {
        DockerHost::Tcp { host, .. } => Some(host),
        DockerHost::Unix(_) => None,
    }
}

/// A name that does not resolve may be an alias of ssh
fn is_this_host(machine: &str) -> bool {
    let mut addresses = (machine, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| address.ip().is_loopback() || net_devices::has_address(address.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_machine_of_an_endpoint() {
        for (endpoint, expected) in [
            ("unix:///run/weave/docker.sock", None),
            ("/run/docker.sock", None),
            ("fd://", None),
            ("tcp://192.0.2.1:2375", Some("192.0.2.1")),
            ("host2:2375", Some("host2")),
            ("host2", Some("host2")),
            ("tcp://[2001:db8::1]:2376/prefix", Some("2001:db8::1")),
            ("ssh://me:secret@host2:22/run/docker.sock", Some("host2")),
            ("tcp://:12375", Some("127.0.0.1")),
        ] {
            assert_eq!(machine(endpoint).as_deref(), expected, "{endpoint}");
        }
        assert!(is_this_host("127.0.0.5") && !is_this_host("198.51.100.254"));
    }

    #[test]
    fn reads_the_named_context_or_the_current_one() {
        let directory = tempfile::tempdir().unwrap();
        let endpoint = |name: Option<&str>| endpoint_of_context(directory.path(), name.map(str::to_owned));
        for name in ["far", "near"] {
            let path = directory
                .path()
                .join("contexts/meta")
                .join(format!("hash-of-{name}"));
            std::fs::create_dir_all(&path).unwrap();
            let meta = serde_json::json!({ "Name": name, "Endpoints": { "docker": { "Host": format!("ssh://{name}") } } });
            std::fs::write(path.join("meta.json"), meta.to_string()).unwrap();
        }
        assert_eq!(endpoint(None), None);
        std::fs::write(
            directory.path().join("config.json"),
            r#"{"currentContext":"far"}"#,
        )
        .unwrap();
        assert_eq!(endpoint(None).as_deref(), Some("ssh://far"));
        assert_eq!(endpoint(Some("near")).as_deref(), Some("ssh://near"));
        assert_eq!(endpoint(Some("default")), None);
    }
}
