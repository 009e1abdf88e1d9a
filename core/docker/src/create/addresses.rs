//! Addresses requested in a container's environment.

use serde_json::value::RawValue;

/// Environment variable with the addresses
const VARIABLE: &str = "WEAVE_CIDR";

/// Requested addresses
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RequestedAddresses {
    /// Not specified: an address of the default subnet
    Default,
    /// The variable has no value
    Empty,
    /// `none`: do not attach the container
    None,
    /// A list, separated by single blanks
    List(String),
}

/// Invalid value of `WEAVE_CIDR`; no request was sent to Docker
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAddresses {
    /// `none` together with addresses
    #[error("WEAVE_CIDR={0:?} combines `none` with addresses: give either `none` or addresses")]
    NoneAndMore(String),
}

/// Returns the addresses in the last `WEAVE_CIDR` of an environment
pub(super) fn requested_addresses(env: &[Box<RawValue>]) -> Result<RequestedAddresses, InvalidAddresses> {
    let text = env
        .iter()
        .rev()
        .filter_map(|variable| serde_json::from_str::<String>(variable.get()).ok())
        .find_map(|variable| {
            let (name, value) = variable.split_once('=').unwrap_or((&variable, ""));
            (name == VARIABLE).then(|| value.to_owned())
        });
    let Some(text) = text else {
        return Ok(RequestedAddresses::Default);
    };
    let words: Vec<&str> = text.split_whitespace().collect();
    match words.as_slice() {
        [] => Ok(RequestedAddresses::Empty),
        ["none"] => Ok(RequestedAddresses::None),
        words if words.contains(&"none") => Err(InvalidAddresses::NoneAndMore(words.join(" "))),
        words => Ok(RequestedAddresses::List(words.join(" "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_variable_takes_precedence() {
        let list = |text: &str| Ok(RequestedAddresses::List(text.to_owned()));
        for (env, expected) in [
            ("[]", Ok(RequestedAddresses::Default)),
            (
                r#"["A=1","WEAVE_CIDRS=10.2.1.1/24"]"#,
                Ok(RequestedAddresses::Default),
            ),
            (r#"["WEAVE_CIDR="]"#, Ok(RequestedAddresses::Empty)),
            (r#"["WEAVE_CIDR= \t"]"#, Ok(RequestedAddresses::Empty)),
            (r#"["WEAVE_CIDR"]"#, Ok(RequestedAddresses::Empty)),
            (
                r#"["WEAVE_CIDR=10.2.1.1/24","WEAVE_CIDR"]"#,
                Ok(RequestedAddresses::Empty),
            ),
            (r#"["WEAVE_CIDR=none"]"#, Ok(RequestedAddresses::None)),
            (
                r#"["WEAVE_CIDR=10.2.1.1/24","WEAVE_CIDR= none "]"#,
                Ok(RequestedAddresses::None),
            ),
            (
                r#"["WEAVE_CIDR=none","WEAVE_CIDR=10.2.1.1/24"]"#,
                list("10.2.1.1/24"),
            ),
            (
                r#"["WEAVE_CIDR= 10.2.1.1/24  net:default\n"]"#,
                list("10.2.1.1/24 net:default"),
            ),
            (r#"["WEAVE_CIDR=a=b"]"#, list("a=b")),
            (
                r#"[null,7,"\ud800","WEAVE_CIDR=10.2.1.1/24",{}]"#,
                list("10.2.1.1/24"),
            ),
            (
                r#"["WEAVE_CIDR=10.2.1.1/24 none"]"#,
                Err(InvalidAddresses::NoneAndMore("10.2.1.1/24 none".to_owned())),
            ),
        ] {
            let env: Vec<Box<RawValue>> = serde_json::from_str(env).unwrap();
            assert_eq!(requested_addresses(&env), expected, "{env:?}");
        }
    }

    #[test]
    fn error_names_the_remedy() {
        assert_eq!(
            InvalidAddresses::NoneAndMore("none net:default".to_owned()).to_string(),
            "WEAVE_CIDR=\"none net:default\" combines `none` with addresses: give either `none` or addresses"
        );
    }
}
