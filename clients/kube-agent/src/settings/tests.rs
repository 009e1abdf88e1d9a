use super::*;

pub(crate) fn read(variables: &[(&str, &str)]) -> Result<(Settings, Vec<String>)> {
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
fn move_only_audits_policies_unless_the_operator_decides() {
    let moving = ("MOVE_FROM", "10.244.0.0/16");
    let (settings, _) = read(&[moving]).unwrap();
    assert_eq!(variable(&settings, "WEAVE_NETWORK_POLICY"), Some("audit"));
    let (settings, _) = read(&[moving, ("WEAVE_NETWORK_POLICY", "enforce")]).unwrap();
    assert_eq!(variable(&settings, "WEAVE_NETWORK_POLICY"), None);
}

#[test]
fn longer_option_is_not_taken_for_a_shorter_one() {
    let (settings, _) = read(&[("EXTRA_ARGS", "--network-policy off --password-file=/p")]).unwrap();
    assert_eq!((settings.network, settings.password), (None, Password::Given));
}

#[test]
fn names_variables_that_are_wrong_or_have_no_effect() {
    let (_, warnings) = read(&[("EXPECT_NPC", "0")]).unwrap();
    assert_eq!(
        warnings,
        ["EXPECT_NPC=0 has no effect: policies are enforced unless WEAVE_NETWORK_POLICY is off"]
    );
    for name in [
        "WEAVE_EXPOSE_IP",
        "EXPOSE_TO",
        "KUBE_PEERS",
        "UNINSTALL",
        "IPALLOC_RANGE",
        "MOVE_FROM",
        "HAIRPIN_MODE",
        "STATUS_GRACE",
    ] {
        let error = read(&[(name, "a:b:c")]).unwrap_err().to_string();
        assert!(error.starts_with(name), "{error}");
    }
}
