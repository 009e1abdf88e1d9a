//! The variables of the pod, which are those of Weave Net's. weaved itself reads those that begin with `WEAVE_`.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use api::{AddressSpec, ExposeScope};
use model::Target;

/// Variables of Weave Net that weaved has under another name
const RENAMED: [(&str, &str); 3] = [
    ("IPALLOC_RANGE", "WEAVE_IPALLOC_RANGE"),
    ("IPALLOC_INIT", INIT),
    ("CONN_LIMIT", "WEAVE_CONN_LIMIT"),
];

/// Values of weaved's variables in a pod that lacks them
const DEFAULTS: [(&str, &str); 5] = [
    ("WEAVE_KUBERNETES", "1"),
    ("WEAVE_NO_DNS", "1"),
    ("WEAVE_METRICS_ADDR", "0.0.0.0:6782"),
    ("WEAVE_POLICY_METRICS_ADDRESS", "0.0.0.0:6781"),
    ("WEAVE_STATUS_ADDR", "127.0.0.1:6784"),
];

/// Variables of Weave Net, the value that has no effect here (none for all), and the reason
const IGNORED: [(&str, Option<&str>, &str); 4] = [
    (
        "EXPECT_NPC",
        Some("0"),
        "policies are enforced unless WEAVE_NETWORK_POLICY is off",
    ),
    ("NO_MASQ_LOCAL", Some("0"), "clients keep their addresses"),
    ("HAIRPIN_MODE", Some("false"), "pods reach their own Services"),
    (
        "IPTABLES_BACKEND",
        None,
        "weaved finds the tables that are in use",
    ),
];

pub(crate) const INIT: &str = "WEAVE_IPALLOC_INIT";

/// The one variable with the prefix of weaved that is not for weaved
pub(crate) const EXPOSE_IP: &str = "WEAVE_EXPOSE_IP";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settings {
    /// Name of this Node
    pub(crate) node: String,
    /// Peers instead of the Nodes
    pub(crate) peers: Option<Vec<Target>>,
    /// Address of the node on the network
    pub(crate) gateway: AddressSpec,
    /// Sources that reach pods through the node
    pub(crate) exposed_to: Vec<ExposeScope>,
    /// Variables that weaved gets in addition to those of the pod
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Command line of weaved
    pub(crate) arguments: Vec<String>,
    /// The first allocation needs more than half of the Nodes, unless the operator has chosen a method
    pub(crate) counts_nodes: bool,
    pub(crate) socket: PathBuf,
    pub(crate) state_dir: PathBuf,
    /// Remove the network from the node
    pub(crate) uninstalls: bool,
}

impl Settings {
    /// Returns the settings, and warnings about variables without an effect; an empty variable counts as absent
    pub(crate) fn read(lookup: &dyn Fn(&str) -> Option<String>) -> Result<(Self, Vec<String>)> {
        let get = |name: &str| {
            lookup(name)
                .map(|value| value.trim().to_owned())
                .filter(|value| !value.is_empty())
        };
        let node =
            get("HOSTNAME").context("HOSTNAME is not set; give it the field spec.nodeName of the pod")?;
        let renamed = RENAMED
            .into_iter()
            .filter_map(|(theirs, ours)| Some((ours, get(theirs)?)));
        let defaults = DEFAULTS.map(|(name, value)| (name, value.to_owned()));
        let mut variables: Vec<_> = renamed
            .chain(defaults)
            .chain([("WEAVE_NICKNAME", node.clone())])
            .collect();
        variables.retain(|(name, _value)| get(name).is_none());
        let arguments: Vec<String> = get("EXTRA_ARGS")
            .iter()
            .flat_map(|text| text.split_whitespace())
            .map(str::to_owned)
            .collect();
        let has_method = get(INIT).or_else(|| get("IPALLOC_INIT")).is_some()
            || arguments.iter().any(|word| word.starts_with("--ipalloc-init"));
        let gateway = get(EXPOSE_IP)
            .map(|text| text.parse().context(EXPOSE_IP))
            .transpose()?;
        let mut exposed_to: Vec<ExposeScope> =
            list(&get("EXPOSE_TO").unwrap_or_default()).context("EXPOSE_TO")?;
        exposed_to.push(ExposeScope::Published);
        let settings = Self {
            node,
            peers: get("KUBE_PEERS")
                .map(|text| list(&text).context("KUBE_PEERS"))
                .transpose()?,
            gateway: gateway.unwrap_or(AddressSpec::DefaultSubnet),
            exposed_to,
            variables,
            arguments,
            counts_nodes: !has_method,
            socket: get("WEAVE_SOCKET").map_or_else(|| api::DEFAULT_SOCKET.into(), PathBuf::from),
            state_dir: get("WEAVE_STATE_DIR").map_or_else(|| "/var/lib/weave".into(), PathBuf::from),
            uninstalls: match get("UNINSTALL").as_deref() {
                None | Some("0" | "false") => false,
                Some("1" | "true") => true,
                Some(other) => bail!("UNINSTALL is {other:?}; give it true or false"),
            },
        };
        let warnings = IGNORED.into_iter().filter_map(|(name, ignored, reason)| {
            let value = get(name).filter(|value| ignored.is_none_or(|ignored| value == ignored))?;
            Some(format!("{name}={value} has no effect: {reason}"))
        });
        Ok((settings, warnings.collect()))
    }
}

/// Parses items with commas or spaces between them
fn list<T: std::str::FromStr>(text: &str) -> Result<Vec<T>, T::Err> {
    let items = text.split(|c: char| c == ',' || c.is_whitespace());
    items.filter(|item| !item.is_empty()).map(str::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<(Settings, Vec<String>)> {
        let all = [variables, &[("HOSTNAME", "node1")]].concat();
        Settings::read(&|name| {
            all.iter()
                .find(|(it, _)| *it == name)
                .map(|(_, value)| (*value).to_owned())
        })
    }

    fn variable<'a>(settings: &'a Settings, name: &str) -> Option<&'a str> {
        settings
            .variables
            .iter()
            .find(|(it, _)| *it == name)
            .map(|(_, value)| value.as_str())
    }

    #[test]
    fn translates_the_variables_of_weave_net() {
        let (settings, warnings) = read(&[
            ("IPALLOC_RANGE", " 10.244.0.0/16\n"),
            ("IPALLOC_INIT", "observer"),
            ("CONN_LIMIT", ""),
            ("KUBE_PEERS", "10.0.0.1  b.example:7000,10.0.0.3"),
            ("EXTRA_ARGS", "--log-level=debug\n--mtu 1300"),
            ("WEAVE_EXPOSE_IP", "10.244.0.9/16"),
            ("NO_MASQ_LOCAL", "1"),
            ("CHECKPOINT_DISABLE", "1"),
        ])
        .unwrap();
        assert_eq!(variable(&settings, "WEAVE_IPALLOC_RANGE"), Some("10.244.0.0/16"));
        assert_eq!(variable(&settings, INIT), Some("observer"));
        assert_eq!(variable(&settings, "WEAVE_CONN_LIMIT"), None);
        assert_eq!(variable(&settings, "WEAVE_NICKNAME"), Some("node1"));
        assert_eq!(settings.peers.unwrap().len(), 3);
        assert_eq!(settings.arguments, ["--log-level=debug", "--mtu", "1300"]);
        assert_eq!(settings.gateway, "10.244.0.9/16".parse().unwrap());
        assert!(!settings.counts_nodes && warnings.is_empty());
    }

    #[test]
    fn variables_of_weaved_precede_defaults() {
        let (settings, _) = read(&[("WEAVE_METRICS_ADDR", "127.0.0.1:9000")]).unwrap();
        assert_eq!(variable(&settings, "WEAVE_METRICS_ADDR"), None);
        assert_eq!(variable(&settings, "WEAVE_STATUS_ADDR"), Some("127.0.0.1:6784"));
        assert!(settings.counts_nodes && !settings.uninstalls);
    }

    #[test]
    fn names_variables_that_are_wrong_or_have_no_effect() {
        let (_, warnings) = read(&[("EXPECT_NPC", "0")]).unwrap();
        assert_eq!(
            warnings,
            ["EXPECT_NPC=0 has no effect: policies are enforced unless WEAVE_NETWORK_POLICY is off"]
        );
        for name in ["WEAVE_EXPOSE_IP", "EXPOSE_TO", "KUBE_PEERS", "UNINSTALL"] {
            let error = read(&[(name, "a:b:c")]).unwrap_err().to_string();
            assert!(error.starts_with(name), "{error}");
        }
    }
}
