//! Multicast option of a Docker network.

use serde_json::{Map, Value};

/// Key of the options given with `docker network create --opt`
const GENERIC: &str = "com.docker.network.generic";
/// Option for a multicast route in the network's containers; on by default
const MULTICAST: &str = "works.weave.multicast";

/// Returns true if a network's options permit multicast in its containers
pub fn multicast(options: &Map<String, Value>) -> bool {
    let generic = options.get(GENERIC).and_then(Value::as_object);
    let value = generic
        .and_then(|generic| generic.get(MULTICAST))
        .or_else(|| options.get(MULTICAST));
    match value {
        Some(Value::String(text)) => !matches!(
            text.to_ascii_lowercase().as_str(),
            "false" | "0" | "f" | "no" | "off"
        ),
        Some(Value::Bool(on)) => *on,
        _absent => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multicast_is_on_by_default() {
        for (options, expected) in [
            (r"{}", true),
            (r#"{"com.docker.network.generic":{}}"#, true),
            (r#"{"com.docker.network.generic":null}"#, true),
            (
                r#"{"com.docker.network.generic":{"works.weave.multicast":""}}"#,
                true,
            ),
            (
                r#"{"com.docker.network.generic":{"works.weave.multicast":"true"}}"#,
                true,
            ),
            (
                r#"{"com.docker.network.generic":{"works.weave.multicast":"false"}}"#,
                false,
            ),
            (r#"{"works.weave.multicast":false}"#, false),
        ] {
            let options: Map<String, Value> = serde_json::from_str(options).unwrap();
            assert_eq!(multicast(&options), expected, "{options:?}");
        }
    }
}
