//! Creation of a network: a network of our driver also gets our IPAM driver, and a subnet of its own.
//!
//! Docker's own IPAM driver would allocate the same addresses on every host.

use ipnetwork::IpNetwork;
use serde::de::IgnoredAny;

use crate::object::{Object, json};

/// Name of Docker's own IPAM driver
const DEFAULT: &str = "default";

/// Option of the IPAM driver with the name for which weaved chooses the subnet
pub const NAME_OPTION: &str = "works.weave.network";

/// Returns true if `name` is this driver, or its name in networks of Weave Net
pub fn is_driver(name: &str, driver: &str) -> bool {
    name.strip_suffix("mesh").unwrap_or(name) == driver
}

/// Sets the IPAM driver of a network of this driver; returns nothing for another driver's network, if the client chose
/// an IPAM driver, or if the text is not a request to create a network
pub fn rewrite(body: &[u8], driver: &str) -> Option<Vec<u8>> {
    let (mut network, rest) = Object::first(str::from_utf8(body).ok()?)?;
    if !is_driver(&network.read::<String>("Driver")?, driver) {
        return None;
    }
    let mut ipam = network.object("IPAM")?;
    if !["", DEFAULT].contains(&ipam.read::<String>("Driver")?.as_str()) {
        return None;
    }
    ipam.set("Driver", json(driver));
    network.set("IPAM", ipam.to_string());
    Some(format!("{network}{rest}").into_bytes())
}

/// A request for a network with our IPAM driver that names no subnet
#[derive(Debug)]
pub struct WithoutSubnet<'a> {
    /// Name for which to choose one
    pub name: String,
    network: Object,
    ipam: Object,
    options: Object,
    rest: &'a str,
}

impl<'a> WithoutSubnet<'a> {
    /// Returns nothing for other requests
    pub fn parse(body: &'a [u8], driver: &str) -> Option<Self> {
        let (network, rest) = Object::first(str::from_utf8(body).ok()?)?;
        let ipam = network.object("IPAM")?;
        let options = ipam.object("Options")?;
        let name = match options.entry(NAME_OPTION) {
            Some(name) => serde_json::from_str(name).ok()?,
            None => network.read::<String>("Name")?,
        };
        let is_open = is_driver(&ipam.read::<String>("Driver")?, driver)
            && ipam.read::<Vec<IgnoredAny>>("Config")?.is_empty()
            && network
                .object("ConfigFrom")?
                .read::<String>("Network")?
                .is_empty();
        (is_open && !name.is_empty()).then_some(Self {
            name,
            network,
            ipam,
            options,
            rest,
        })
    }

    /// Returns the request with this subnet
    pub fn with(mut self, subnet: IpNetwork) -> Vec<u8> {
        self.options.insert(NAME_OPTION, json(&self.name));
        self.ipam.set("Options", self.options.to_string());
        self.ipam.set(
            "Config",
            json(&serde_json::json!([{ "Subnet": subnet.to_string() }])),
        );
        self.network.set("IPAM", self.ipam.to_string());
        format!("{}{}", self.network, self.rest).into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(body: &str) -> Option<String> {
        rewrite(body.as_bytes(), "weave").map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn sets_ipam_driver_for_our_networks() {
        for (body, after) in [
            // Docker's client 20.10: network create -d weave --subnet 10.3.0.0/24 n1
            (
                r#"{"CheckDuplicate":true,"Driver":"weave","EnableIPv6":false,"IPAM":{"Driver":"default","Options":{},"Config":[{"Subnet":"10.3.0.0/24"}]},"Internal":false,"Attachable":false,"Ingress":false,"ConfigOnly":false,"ConfigFrom":null,"Options":{},"Labels":{},"Name":"n1"}
"#,
                r#"{"CheckDuplicate":true,"Driver":"weave","EnableIPv6":false,"IPAM":{"Driver":"weave","Options":{},"Config":[{"Subnet":"10.3.0.0/24"}]},"Internal":false,"Attachable":false,"Ingress":false,"ConfigOnly":false,"ConfigFrom":null,"Options":{},"Labels":{},"Name":"n1"}
"#,
            ),
            (
                r#"{"Name":"n1","Driver":"weave"}"#,
                r#"{"Name":"n1","Driver":"weave","IPAM":{"Driver":"weave"}}"#,
            ),
            (
                r#"{"driver":"weave","ipam":null}"#,
                r#"{"driver":"weave","ipam":{"Driver":"weave"}}"#,
            ),
        ] {
            assert_eq!(rewritten(body).as_deref(), Some(after));
            assert_eq!(rewritten(after), None, "already set");
        }
    }

    #[test]
    fn adds_a_subnet_only_where_the_client_left_it_open() {
        let completed = |body: &str| {
            let body = WithoutSubnet::parse(body.as_bytes(), "weave")?.with("10.33.0.0/22".parse().unwrap());
            Some(String::from_utf8(body).unwrap())
        };
        let after = r#"{"Name":"n1","IPAM":{"Driver":"weave","Options":{"works.weave.network":"n1"},"Config":[{"Subnet":"10.33.0.0/22"}]}}"#;
        assert_eq!(
            completed(r#"{"Name":"n1","IPAM":{"Driver":"weave"}}"#).as_deref(),
            Some(after)
        );
        let named = completed(
            r#"{"Name":"n1","IPAM":{"Driver":"weave","Options":{"works.weave.network":"x"},"Config":[]}}"#,
        );
        assert_eq!(named, Some(after.replace(r#"network":"n1""#, r#"network":"x""#)));
        for body in [
            after,
            r#"{"Name":"n1"}"#,
            r#"{"IPAM":{"Driver":"weave"}}"#,
            r#"{"Name":"n1","IPAM":{"Driver":"null"}}"#,
            r#"{"Name":"n1","IPAM":{"Driver":"weave"},"ConfigFrom":{"Network":"base"}}"#,
        ] {
            assert_eq!(completed(body), None, "{body}");
        }
    }

    #[test]
    fn keeps_other_networks() {
        for body in [
            "",
            "[]",
            r#"{"Name":"n1"}"#,
            r#"{"Name":"n1","Driver":"bridge"}"#,
            r#"{"Name":"n1","Driver":"weave","IPAM":{"Driver":"null"}}"#,
            r#"{"Name":"n1","Driver":"weave","IPAM":{"Driver":"infoblox"}}"#,
            r#"{"Name":"n1","Driver":"weave","IPAM":7}"#,
            r#"{"Name":"n1","Driver":["weave"]}"#,
        ] {
            assert_eq!(rewritten(body), None, "{body}");
        }
        assert_eq!(rewrite(b"{\"Driver\":\"weave\xff\"}", "weave"), None);
    }
}
