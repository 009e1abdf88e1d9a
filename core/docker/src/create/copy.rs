//! Requests that a tool has copied from the inspection of one of the proxy's containers.
//!
//! They have what the proxy has added for the original. Taken for the client's choice, that would give the copy the
//! name and the addresses of the original, whatever its own name and its `WEAVE_CIDR` are.

use serde::de::IgnoredAny;

use super::option;
use crate::names::has_domain;
use crate::object::{Object, json};

/// A request without the proxy's additions for another container
#[derive(Debug)]
pub struct Copied {
    /// The request as a client would have sent it
    pub body: Vec<u8>,
    /// The client's settings for the endpoint on the proxy's network, as JSON, if they were taken out of the request
    pub endpoint: Option<String>,
}

impl Copied {
    /// Returns nothing for other requests; `is_derived` is true for each `Hostname` that the proxy has made of a name
    pub fn parse(body: &[u8], network: &str, is_derived: impl Fn(&str) -> bool) -> Option<Self> {
        let (mut container, rest) = Object::first(str::from_utf8(body).ok()?)?;
        let mut host = container.object("HostConfig")?;
        let mut networking = container.object("NetworkingConfig")?;
        let mut endpoints = networking.object("EndpointsConfig")?;
        let mut endpoint = endpoints
            .entry(network)
            .and_then(Object::parse)
            .unwrap_or_default();
        let mut options = endpoint.object("DriverOpts")?;
        let has_options = options.entry(option::CONTAINER).is_some();

        let hostname: String = container.read("Hostname")?;
        let full_name = format!("{hostname}.{}", container.read::<String>("Domainname")?);
        let full_name = full_name.trim_end_matches('.');
        // Unlike a replica with `--hostname`, a copy also has the DNS settings and the log driver of the original.
        let is_set = |field| {
            host.read::<Vec<IgnoredAny>>(field)
                .is_some_and(|list| !list.is_empty())
        };
        let is_inspected = (is_set("Dns") || is_set("DnsSearch"))
            && !host.object("LogConfig")?.read::<String>("Type")?.is_empty();
        let has_hostname = match has_options {
            true => {
                options.entry(option::DOCKER_NAME).is_some()
                    && options.entry(option::NAME) == Some(&json(full_name))
            }
            false => is_inspected && has_domain(full_name) && is_derived(&hostname),
        };
        let mode: String = host.read("NetworkMode")?;
        let was_alone = mode == network && endpoints.keys().all(|other| other == network);
        if !(has_options || has_hostname)
            || !(was_alone || ["", "default", "bridge"].contains(&mode.as_str()))
        {
            return None;
        }

        if has_hostname {
            container.set("Hostname", json(""));
            container.set("Domainname", json(""));
        }
        if has_options {
            for added in [
                option::CONTAINER,
                option::ADDRESSES,
                option::NAME,
                option::DOCKER_NAME,
            ] {
                options.remove(added);
            }
            endpoint.set("DriverOpts", options.to_string());
            // Docker 20.10 makes the hostname an alias.
            let mut aliases: Vec<String> = endpoint.read("Aliases")?;
            aliases.retain(|alias| !has_hostname || *alias != hostname);
            endpoint.set("Aliases", json(&aliases));
            endpoints.remove(network);
            networking.set("EndpointsConfig", endpoints.to_string());
            container.set("NetworkingConfig", networking.to_string());
        }
        // The proxy has replaced this mode with its network.
        if was_alone && endpoints.entry(network).is_none() {
            host.set("NetworkMode", json("none"));
            container.set("HostConfig", host.to_string());
        }
        Some(Self {
            body: format!("{container}{rest}").into_bytes(),
            endpoint: has_options.then(|| endpoint.to_string()),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_copy_loses_only_what_the_proxy_has_added() {
        let options = json!({
            option::CONTAINER: "1", option::ADDRESSES: "10.2.1.5/24", option::NAME: "web.weave.local",
            option::DOCKER_NAME: "web", "own": "1",
        });
        for (mode, of_client) in [("weave", "none"), ("bridge", "bridge")] {
            let request = json!({
                "Hostname": "web", "Domainname": "weave.local", "HostConfig": {"NetworkMode": mode},
                "NetworkingConfig": {"EndpointsConfig": {"weave": {"DriverOpts": options, "Aliases": ["web", "www"]}}},
            });
            let copied = Copied::parse(request.to_string().as_bytes(), "weave", |_hostname| false).unwrap();
            let expected = json!({
                "Hostname": "", "Domainname": "", "HostConfig": {"NetworkMode": of_client},
                "NetworkingConfig": {"EndpointsConfig": {}},
            });
            assert_eq!(serde_json::from_slice::<Value>(&copied.body).unwrap(), expected);
            let endpoint: Value = serde_json::from_str(&copied.endpoint.unwrap()).unwrap();
            assert_eq!(endpoint, json!({"DriverOpts": {"own": "1"}, "Aliases": ["www"]}));
        }
    }

    #[test]
    fn only_a_replica_keeps_its_hostname() {
        let log = json!({"Type": "json-file"});
        for (host_config, is_copy) in [
            (json!({"Dns": ["172.17.0.1"]}), false),
            (json!({"LogConfig": log}), false),
            (json!({"Dns": ["172.17.0.1"], "LogConfig": log}), true),
            (json!({"DnsSearch": ["weave.local."], "LogConfig": log}), true),
        ] {
            let request = json!({"Hostname": "web", "Domainname": "weave.local", "HostConfig": host_config});
            let copied = Copied::parse(request.to_string().as_bytes(), "weave", |_hostname| true);
            assert_eq!(copied.is_some(), is_copy, "{host_config}");
        }
    }
}
