//! The names that a container has on a network: in weaved, and in Docker's own resolver.

use std::collections::BTreeSet;

use docker::connected::Connected;
use docker::create::HostnamePolicy;
use docker::names::alias_in_domain;

use crate::container::Container;

/// The full names of a container on one network
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Names {
    /// The name that follows Docker's; none if it is invalid, or if the client of the proxy has chosen one
    pub(crate) own: Option<String>,
    pub(crate) aliases: BTreeSet<String>,
}

impl Names {
    pub(crate) fn of(
        container: &Container,
        connected: &Connected,
        domain: &str,
        policy: &HostnamePolicy,
    ) -> Self {
        let is_by_proxy = connected.is_by_proxy();
        let derived = container.derived_hostname();
        let own = if is_by_proxy && connected.docker_name().is_none() {
            None
        } else if is_by_proxy || derived.is_some() {
            policy.name_in(container.name(), domain)
        } else {
            container.name_in(domain)
        };
        // The proxy has made the DNS name of any hostname that its client has given.
        let hostname =
            Some(container.hostname()).filter(|name| !is_by_proxy || container.id().starts_with(name));
        // Docker 20.10 adds the hostname as an alias, and Compose the container's own name.
        let original = match is_by_proxy {
            true => connected.name().filter(|_name| connected.docker_name().is_some()),
            false => own.as_deref(),
        };
        let aliases = connected
            .aliases(container.id())
            .chain(hostname)
            .filter(|alias| Some(*alias) != derived)
            .filter_map(|alias| alias_in_domain(alias, domain))
            .filter(|alias| Some(alias.as_str()) != original)
            .collect();
        Self { own, aliases }
    }
}

/// Returns the names for which Docker's resolver answers with this endpoint, with those of its reverse lookups
pub(crate) fn in_docker(container: &Container, connected: &Connected) -> BTreeSet<String> {
    let given = [
        container.name(),
        container.hostname(),
        api::short_id(container.id()),
    ];
    let given = given.into_iter().chain(connected.aliases(container.id()));
    let mut names = BTreeSet::from_iter(given.map(str::to_ascii_lowercase));
    if let Some(address) = connected.address() {
        let reversed = std::net::Ipv4Addr::from_bits(address.ip().to_bits().swap_bytes());
        names.insert(format!("{reversed}.in-addr.arpa"));
    }
    if let Some(address) = connected.ipv6_address() {
        let digits = format!("{:032x}", address.to_bits());
        let reversed = String::from_iter(digits.chars().rev().flat_map(|digit| [digit, '.']));
        names.insert(format!("{reversed}ip6.arpa"));
    }
    names
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_follow_from_the_inspection() {
        const SHORT_ID: &str = "0123456789ab";
        let by_proxy = |called: Option<&str>| json!({"works.weave.container": "x", "works.weave.name": "old.d", "works.weave.called": called});
        for (hostname, aliases, options, own, expected) in [
            (
                SHORT_ID,
                json!([SHORT_ID]),
                json!(null),
                Some("web.d"),
                &["0123456789ab.d"][..],
            ),
            (
                "mail",
                json!(["web", "www", "no name"]),
                json!(null),
                Some("web.d"),
                &["mail.d", "www.d"],
            ),
            (
                SHORT_ID,
                json!(null),
                by_proxy(Some("old")),
                Some("web.d"),
                &["0123456789ab.d"],
            ),
            ("old", json!(["old"]), by_proxy(Some("old")), Some("web.d"), &[]),
            ("mail", json!(null), by_proxy(None), None, &[]),
        ] {
            let container: Container = serde_json::from_value(json!({
                "Id": "0123456789abcdef", "Name": "/web", "Config": {"Hostname": hostname},
                "NetworkSettings": {"Networks": {"back": {"Aliases": aliases, "DriverOpts": options}}},
            }))
            .unwrap();
            let connected = container.connected_to("back").unwrap();
            let names = Names::of(&container, connected, "d", &HostnamePolicy::default());
            assert_eq!(names.own.as_deref(), own, "{hostname} {aliases} {options}");
            assert_eq!(
                Vec::from_iter(&names.aliases),
                expected,
                "{hostname} {aliases} {options}"
            );
        }
    }
}
