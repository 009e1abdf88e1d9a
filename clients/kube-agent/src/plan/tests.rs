use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::nodes::tests::cluster;
use crate::ranges::tests::{range, surroundings};
use crate::registry::tests::entry;
use crate::settings::tests::read;
use crate::state::Mark;

const UID: &str = "0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9";
const OWN_NAME: &str = "k8s-0a1b2c3d4e5f60718293a4b5c6d7";

/// The node n00 of a cluster with the ranges of k3s, whose Nodes were created at second 100
struct Case {
    variables: Vec<(&'static str, &'static str)>,
    state: State,
    survey: Survey,
}

impl Case {
    fn new_cluster() -> Self {
        Self {
            variables: vec![("HOSTNAME", "n00")],
            state: State::Absent,
            survey: Survey {
                cluster: Some(UID.to_owned()),
                ..Survey::default()
            },
        }
    }

    fn running_cluster() -> Self {
        let mut case = Self::new_cluster();
        case.survey.registry.entries.push(entry(1, "n01", "u1"));
        case
    }

    /// Returns the name, the range, and whether the state is set aside
    fn decide(&self) -> Result<(String, Option<Ipv4Network>, bool)> {
        let (settings, _warnings) = read(&self.variables)?;
        let mut nodes = cluster(3);
        for node in nodes.0.values_mut() {
            node.created = Some(UNIX_EPOCH + Duration::from_secs(100));
        }
        let surroundings = surroundings(Some("10.42.0.0/16"), &["10.43.0.0/16"]);
        let plan = Plan::decide(&settings, &self.state, (&self.survey, &nodes), &surroundings)?;
        Ok((plan.network.to_string(), plan.range, plan.sets_state_aside))
    }

    #[track_caller]
    fn expect(&self, network: &str, pods: Option<&str>, sets_state_aside: bool) {
        let expected = (network.to_owned(), pods.map(range), sets_state_aside);
        assert_eq!(self.decide().unwrap(), expected);
    }
}

fn of_0_3_0(changed_at_second: u64) -> State {
    State::Unmarked {
        changed: UNIX_EPOCH + Duration::from_secs(changed_at_second),
    }
}

fn marked(cluster: &str) -> State {
    State::Marked(Mark {
        cluster: Some(cluster.to_owned()),
        network: "earlier".parse().unwrap(),
        range: Some(range("10.32.0.0/12")),
        ipv6_prefix: None,
        gateway: None,
    })
}

#[test]
fn first_node_takes_the_identity_and_range_of_the_cluster_and_others_follow_its_record() {
    let mut case = Case::new_cluster();
    case.expect(OWN_NAME, Some("10.42.0.0/16"), false);
    case.survey.registry.network = "recorded".parse().ok();
    case.survey.registry.range = Some(range("10.48.0.0/12"));
    case.expect("recorded", Some("10.48.0.0/12"), false);
    case.variables
        .push(("EXTRA_ARGS", "--network given --ipalloc-range=10.64.0.0/16"));
    case.expect("given", Some("10.64.0.0/16"), false);
}

#[test]
fn cluster_with_given_peers_has_the_default_name() {
    let mut case = Case::new_cluster();
    case.variables.push(("KUBE_PEERS", "192.0.2.1"));
    case.expect("weave", Some("10.42.0.0/16"), false);
}

#[test]
fn colliding_range_stops_only_a_new_installation() {
    let given = ("IPALLOC_RANGE", "10.32.0.0/12");
    let mut case = Case::new_cluster();
    case.variables.push(given);
    assert_eq!(
        case.decide().unwrap_err().to_string(),
        "the range 10.32.0.0/12 of the pods overlaps 10.43.0.0/16 of the Services; set IPALLOC_RANGE to another \
         range, such as 10.42.0.0/16"
    );
    let mut case = Case::running_cluster();
    case.variables.push(given);
    case.expect("weave", Some("10.32.0.0/12"), false);
}

#[test]
fn installation_of_0_3_0_keeps_its_name_and_range() {
    let mut case = Case::running_cluster();
    assert!(
        case.decide()
            .unwrap_err()
            .to_string()
            .contains("not told their range")
    );
    case.state = of_0_3_0(101);
    case.expect("weave", None, false);
    case.state = of_0_3_0(99);
    case.survey
        .registry
        .entries
        .push(entry(0, "n00", "of the Node before it registered again"));
    case.expect("weave", None, false);
}

#[test]
fn only_the_state_of_another_cluster_is_set_aside() {
    let mut case = Case::new_cluster();
    for foreign in [marked("another uid"), of_0_3_0(99)] {
        case.state = foreign;
        case.expect(OWN_NAME, Some("10.42.0.0/16"), true);
    }
    case.state = marked(UID);
    case.expect("earlier", Some("10.32.0.0/12"), false);
}

#[test]
fn only_a_new_installation_takes_the_ipv6_range_without_being_asked() {
    let prefix_of = |case: &Case, part: &str| {
        let mut nodes = cluster(2);
        nodes
            .0
            .values_mut()
            .for_each(|node| node.ipv6_part = part.parse().ok());
        let plan = Plan::decide(
            &read(&case.variables)?.0,
            &case.state,
            (&case.survey, &nodes),
            &surroundings(None, &[]),
        )?;
        anyhow::Ok(plan.ipv6_prefix.map(String::from).unwrap_or_default())
    };
    let mut case = Case::new_cluster();
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "fd00:10:244::/96");
    assert_eq!(prefix_of(&case, "fd00:10:244::/112").unwrap(), "");

    case.survey.registry.network = "recorded".parse().ok();
    for state in [State::Absent, of_0_3_0(200), marked(UID)] {
        case.state = state;
        assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "");
    }
    case.variables.push(("WEAVE_IPV6_PREFIX", "auto"));
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "fd00:10:244::/96");
    assert!(format!("{:#}", prefix_of(&case, "fd00:10:244::/112").unwrap_err()).contains("too long"));

    case.variables.pop();
    case.survey.registry.ipv6_prefix = "fd00:77::/96".parse().ok();
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "fd00:77::/96");
    case.variables.push(("WEAVE_IPV6_PREFIX", "none"));
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "");
}
