//! The name servers of a container that its client has put on networks of this driver, as Compose does.
//!
//! Usually such a container keeps Docker's servers, and weaved answers in front of Docker's resolver. The servers are
//! set here if an administrator has chosen others, or if weaved or the kernel cannot do that.

use serde::de::IgnoredAny;

use super::{INTERNAL_DNS, Policy, option};
use crate::connected::Network;
use crate::object::{Object, json};

/// The label by which Compose marks the containers and networks of a project
const PROJECT_LABEL: &str = "com.docker.compose.project";

/// A request for a container on user-defined networks that has no name servers of its own
#[derive(Debug)]
pub struct OnOwnNetworks<'a> {
    container: Object,
    host: Object,
    networking: Object,
    endpoints: Object,
    mode: String,
    /// The project of Compose to whose other networks the container may be connected after its creation
    project: Option<String>,
    rest: &'a str,
}

impl<'a> OnOwnNetworks<'a> {
    /// Returns nothing for other requests; with `names_one_network`, the client cannot name all of them yet
    pub fn parse(body: &'a [u8], names_one_network: bool) -> Option<Self> {
        let (container, rest) = Object::first(str::from_utf8(body).ok()?)?;
        let host = container.object("HostConfig")?;
        let mode: String = host.read("NetworkMode")?;
        let networking = container.object("NetworkingConfig")?;
        let endpoints = networking.object("EndpointsConfig")?;
        let is_user_defined = |network: &str| !["", "default", "bridge"].contains(&network);
        // Docker refuses name servers for a container that shares the namespace of another.
        let has_networks = !["host", "none"].contains(&mode.as_str())
            && !mode.starts_with("container:")
            && (is_user_defined(&mode) || endpoints.keys().any(is_user_defined));
        if !has_networks || !host.read::<Vec<IgnoredAny>>("Dns")?.is_empty() {
            return None;
        }
        let labels = container.object("Labels")?;
        let project = labels.entry(PROJECT_LABEL).filter(|_project| names_one_network);
        Some(Self {
            project: project.and_then(|project| serde_json::from_str(project).ok()),
            container,
            host,
            networking,
            endpoints,
            mode,
            rest,
        })
    }

    /// Returns true if the container is on this network, or may be before its start
    pub fn joins(&self, network: &Network) -> bool {
        self.reference_to(network).is_some()
            || self
                .project
                .as_deref()
                .is_some_and(|project| network.label(PROJECT_LABEL) == Some(project))
    }

    /// Returns the request with weaved as the name server; `networks` are those of this driver that it joins
    pub fn with_servers(mut self, networks: &[&Network], policy: &Policy) -> Option<Vec<u8>> {
        let dns = policy.dns.as_ref()?;
        let mut servers = vec![dns.server];
        if !policy.has_other_server {
            // Without a route, the first server fails at once.
            servers.extend(
                networks
                    .iter()
                    .any(|network| network.is_internal())
                    .then_some(INTERNAL_DNS),
            );
            let mut with_way_out = networks.iter().filter(|network| !network.is_internal());
            if let Some(reference) =
                with_way_out.find_map(|network| self.reference_to(network).map(str::to_owned))
            {
                self.request_server(&reference, dns.server)?;
            }
        }
        self.host.set("Dns", json(&servers));
        // Docker forwards no short name if the site sets `ndots`. Otherwise it sets that to 0, so its own answers come
        // before this domain.
        let mut search: Vec<String> = self.host.read("DnsSearch")?;
        let has_ndots = self
            .host
            .read::<Vec<String>>("DnsOptions")?
            .iter()
            .any(|option| option.starts_with("ndots:"));
        if search.is_empty() {
            search = policy.site.search_after(vec![dns.domain().to_owned()]);
        } else if has_ndots
            && search
                .iter()
                .all(|domain| !["", dns.domain()].contains(&domain.trim_end_matches('.')))
        {
            search.push(dns.domain().to_owned());
        }
        self.host.set("DnsSearch", json(&search));
        self.container.set("HostConfig", self.host.to_string());
        Some(format!("{}{}", self.container, self.rest).into_bytes())
    }

    /// Has weaved provide the server inside the container if the host lacks its address, as after a change of `--bip`
    fn request_server(&mut self, network: &str, server: std::net::Ipv4Addr) -> Option<()> {
        let given = self.endpoints.entry(network);
        // Older versions of Docker refuse a second entry.
        if given.is_none() && self.endpoints.keys().any(|other| other != network) {
            return Some(());
        }
        let mut endpoint = given.map_or_else(|| Some(Object::default()), Object::parse)?;
        let mut options = endpoint.object("DriverOpts")?;
        options.insert(option::DNS_SERVER, json(&server));
        endpoint.set("DriverOpts", options.to_string());
        self.endpoints.insert(network, endpoint.to_string());
        self.networking.set("EndpointsConfig", self.endpoints.to_string());
        self.container
            .set("NetworkingConfig", self.networking.to_string());
        Some(())
    }

    fn reference_to(&self, network: &Network) -> Option<&str> {
        self.endpoints
            .keys()
            .chain([self.mode.as_str()])
            .find(|reference| network.is_called(reference))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::create::Dns;

    fn servers(request: &Value, names_one_network: bool) -> Option<Value> {
        let networks: Vec<Network> = serde_json::from_value(json!([
            {"Name": "front", "Id": "0123456789abcdef"},
            {"Name": "back", "Internal": true, "Labels": {PROJECT_LABEL: "shop"}},
        ]))
        .unwrap();
        let policy = Policy {
            dns: Some(Dns {
                server: [172, 17, 0, 1].into(),
                domain: "weave.local.".to_owned(),
            }),
            ..Policy::default()
        };
        let body = request.to_string();
        let request = OnOwnNetworks::parse(body.as_bytes(), names_one_network)?;
        let joined = Vec::from_iter(networks.iter().filter(|network| request.joins(network)));
        joined.first()?;
        let rewritten: Value = serde_json::from_slice(&request.with_servers(&joined, &policy)?).unwrap();
        assert_eq!(
            rewritten["HostConfig"]["DnsOptions"],
            Value::Null,
            "Docker's own answers come first"
        );
        Some(rewritten["HostConfig"]["Dns"].clone())
    }

    #[test]
    fn containers_on_our_networks_get_servers_that_they_reach() {
        let on = |mode: &str| json!({"HostConfig": {"NetworkMode": mode}, "Labels": {PROJECT_LABEL: "shop"}});
        let both = Some(json!(["172.17.0.1", "127.0.0.67"]));
        assert_eq!(servers(&on("front"), false), Some(json!(["172.17.0.1"])));
        assert_eq!(servers(&on("0123456789ab"), false), Some(json!(["172.17.0.1"])));
        assert_eq!(servers(&on("back"), false), both);
        assert_eq!(servers(&on("of-a-bridge"), false), None);
        assert_eq!(servers(&on("of-a-bridge"), true), both);
        for mode in ["host", "none", "container:vpn", "bridge"] {
            assert_eq!(servers(&on(mode), true), None, "{mode}");
        }
        let with_own = json!({"HostConfig": {"NetworkMode": "front", "Dns": ["192.0.2.53"]}});
        assert_eq!(servers(&with_own, false), None);
    }
}
