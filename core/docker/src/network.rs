//! Creation of a network: a network of our driver also gets our IPAM driver.
//!
//! Docker's own IPAM driver would allocate the same addresses on every host.

use crate::object::{Object, json};

/// Name of Docker's own IPAM driver
const DEFAULT: &str = "default";

/// Sets the IPAM driver of a network of this driver; returns nothing for another driver's network, if the client chose
/// an IPAM driver, or if the text is not a request to create a network
pub fn rewrite(body: &[u8], driver: &str) -> Option<Vec<u8>> {
    let (mut network, rest) = Object::first(str::from_utf8(body).ok()?)?;
    if network.read::<String>("Driver")? != driver {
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
