use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;

use super::*;
use crate::agreement::Membership;
use crate::nodes::tests::cluster;
use crate::ranges::tests::{range, surroundings};
use crate::record::{Record, Stored};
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
    nodes: Nodes,
}

impl Case {
    fn new_cluster() -> Self {
        let mut nodes = cluster(3);
        for node in nodes.0.values_mut() {
            node.created = Some(UNIX_EPOCH + Duration::from_secs(100));
        }
        Self {
            nodes,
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
        case.survey.stored.registry.entries.push(entry(1, "n01", "u1"));
        case
    }

    /// Returns the name, the range, and whether the state is set aside
    fn decide(&self) -> Result<(String, Option<Ipv4Network>, bool)> {
        let plan = self.plan()?;
        Ok((
            plan.shared.network.to_string(),
            plan.shared.range,
            plan.sets_state_aside,
        ))
    }

    fn plan(&self) -> Result<Plan> {
        let (settings, _warnings) = read(&self.variables)?;
        let surroundings = surroundings(Some("10.42.0.0/16"), &["10.43.0.0/16"]);
        Plan::decide(&settings, &self.state, (&self.survey, &self.nodes), &surroundings)
    }

    fn shared(&self) -> Shared {
        self.plan().unwrap().shared
    }

    /// Lets a Node tell that it runs with these settings
    fn annotate(&mut self, number: u8, shared: Shared) {
        let node = self.nodes.0.values_mut().nth(number.into()).unwrap();
        node.membership = Some(Membership {
            uid: node.uid.clone(),
            peer: entry(number, "", "").peer,
            shared,
        });
    }

    /// Fills the record and the ConfigMap as a node of that cluster does
    fn store(&mut self, cluster: &str, shared: Shared, is_founded: bool) {
        let cluster = Some(cluster.to_owned());
        let stored = &mut self.survey.stored;
        stored.registry.cluster.clone_from(&cluster);
        stored.registry.network = Some(shared.network);
        stored.registry.range = shared.range;
        stored.registry.ipv6_prefix = shared.ipv6_prefix;
        stored.record = Some(Record {
            cluster,
            shared,
            is_founded,
        });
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
    State::Marked(mark_of_0_4_0(cluster))
}

fn mark_of_0_4_0(cluster: &str) -> Mark {
    let mark =
        json!({"cluster": cluster, "network": "earlier", "range": "10.32.0.0/12", "gateway": "10.32.0.1/12"});
    serde_json::from_str(&mark.to_string()).unwrap()
}

/// Returns settings that differ in each value from those of another number
fn numbered(number: u8) -> Shared {
    Shared {
        network: format!("k8s-{number}").parse().unwrap(),
        range: Some(range(&format!("10.{number}.0.0/16"))),
        ipv6_prefix: format!("fd00:{number}::/96").parse().ok(),
        moved_from: None,
    }
}

#[test]
fn first_node_takes_the_identity_and_range_of_the_cluster_and_others_follow_its_record() {
    let mut case = Case::new_cluster();
    case.expect(OWN_NAME, Some("10.42.0.0/16"), false);
    case.survey.stored.registry.network = "recorded".parse().ok();
    case.survey.stored.registry.range = Some(range("10.48.0.0/12"));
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
fn annotations_of_an_earlier_installation_excuse_no_collision() {
    let given_range = [("IPALLOC_RANGE", "10.43.0.0/16")];
    let given_move = [("MOVE_FROM", "10.244.0.0/16,fd00:1::/56")];
    for (earlier, variables, refusal) in [
        (43, &[][..], "overlaps 10.43.0.0/16 of the Services"),
        (1, &given_range[..], "overlaps 10.43.0.0/16 of the Services"),
        (1, &given_move[..], "overlaps fd00:1::/56 of the other network"),
    ] {
        let mut case = Case::new_cluster();
        case.variables.extend_from_slice(variables);
        case.annotate(1, numbered(earlier));
        let error = case.plan().unwrap_err().to_string();
        assert!(error.contains(refusal), "{error}");

        // A node that really runs registers again, and its network is joined as it is.
        case.survey.stored.registry.entries.push(entry(1, "n01", "u1"));
        assert_eq!(case.shared().network, numbered(earlier).network);
    }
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
        .stored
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
        anyhow::Ok(plan.shared.ipv6_prefix.map(String::from).unwrap_or_default())
    };
    let mut case = Case::new_cluster();
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "fd00:10:244::/96");
    assert_eq!(prefix_of(&case, "fd00:10:244::/112").unwrap(), "");

    case.survey.stored.registry.network = "recorded".parse().ok();
    for state in [State::Absent, of_0_3_0(200), marked(UID)] {
        case.state = state;
        assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "");
    }
    case.variables.push(("WEAVE_IPV6_PREFIX", "auto"));
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "fd00:10:244::/96");
    assert!(format!("{:#}", prefix_of(&case, "fd00:10:244::/112").unwrap_err()).contains("too long"));

    case.variables.pop();
    case.survey.stored.registry.ipv6_prefix = "fd00:77::/96".parse().ok();
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "fd00:77::/96");
    case.variables.push(("WEAVE_IPV6_PREFIX", "none"));
    assert_eq!(prefix_of(&case, "fd00:10:244::/64").unwrap(), "");
}

#[test]
fn new_node_follows_the_running_ones_whatever_is_stored() {
    let mut case = Case::new_cluster();
    case.annotate(1, numbered(1));
    assert_eq!(case.shared(), numbered(1));
    assert_eq!(
        case.survey.stored.registry.oldest_peers("n00", &case.nodes),
        [entry(1, "", "").peer]
    );
    for cluster in [UID, "another uid"] {
        case.store(cluster, numbered(2), true);
        assert_eq!(case.shared(), numbered(1));
        assert!(!case.plan().unwrap().is_proposal);
    }
}

#[test]
fn either_the_record_or_the_config_map_serves_alone() {
    let mut case = Case::new_cluster();
    case.store(UID, numbered(1), true);
    let record = case.survey.stored.record.take();
    assert_eq!(case.shared(), numbered(1));
    case.survey.stored = Stored {
        record,
        ..Stored::default()
    };
    assert_eq!(case.shared(), numbered(1));
}

#[test]
fn copies_from_another_cluster_decide_nothing() {
    let mut case = Case::new_cluster();
    let own = case.plan().unwrap();
    case.store("another uid", numbered(1), true);
    assert_eq!(case.plan().unwrap(), own);

    // The ConfigMap of 0.4.0 names no cluster.
    case.survey.stored.registry.cluster = None;
    assert_eq!(case.plan().unwrap(), own);
    case.survey.stored.registry.network = "production".parse().ok();
    case.survey
        .stored
        .registry
        .entries
        .push(entry(1, "n01", "of the other cluster"));
    assert_eq!(case.plan().unwrap(), own);

    // A network that already runs with the copy must not split.
    case.survey.stored.registry.entries.push(entry(2, "n02", "u2"));
    case.expect("production", Some("10.1.0.0/16"), false);
}

#[test]
fn annotation_counts_only_on_the_node_that_wrote_it() {
    let text = json!({"uid": "u1", "peer": "02:00:00:00:00:01", "network": "weave"}).to_string();
    for (uid, counts) in [("u1", true), ("u2", false)] {
        let metadata = json!({"uid": uid, "annotations": {agreement::ANNOTATION: text}});
        assert_eq!(
            Membership::of_node(&serde_json::from_value(metadata).unwrap()).is_some(),
            counts
        );
    }
}

#[test]
fn state_of_another_machine_that_is_still_a_node_is_set_aside() {
    let mut case = Case::running_cluster();
    case.store(UID, numbered(1), true);
    case.nodes.0.get_mut("n02").unwrap().address = case.nodes.0["n00"].address;
    for (uid, is_copy) in [("u0", false), ("u1", true), ("u2", false), ("deleted", false)] {
        case.state = State::Marked(Mark {
            node: Some(uid.to_owned()),
            ..mark_of_0_4_0(UID)
        });
        assert_eq!(case.plan().unwrap().sets_state_aside, is_copy, "{uid}");
    }
}

#[test]
fn guess_that_has_led_to_no_address_yields() {
    let mut case = Case::new_cluster();
    case.state = State::Marked(Mark {
        gateway: None,
        ..mark_of_0_4_0(UID)
    });
    case.store(UID, numbered(1), false);
    assert_eq!(case.shared(), numbered(1));
    case.survey.stored.registry.range = numbered(2).range;
    case.expect("k8s-1", Some("10.2.0.0/16"), false);

    // This is the range of the Services.
    case.store(UID, numbered(43), false);
    case.expect("k8s-43", Some("10.42.0.0/16"), false);
    case.store(UID, numbered(43), true);
    assert_eq!(case.shared(), numbered(43));
}

#[test]
fn member_yields_only_to_running_nodes_with_which_the_config_map_concurs() {
    let mut case = Case::new_cluster();
    case.state = State::Marked(Mark {
        shared: numbered(1),
        ..mark_of_0_4_0(UID)
    });
    case.store(UID, numbered(2), true);
    assert_eq!(case.shared(), numbered(1), "after a restore of both objects");
    case.annotate(0, numbered(1));
    case.annotate(1, numbered(2));
    assert_eq!(
        case.shared(),
        numbered(2),
        "after the rollback of a change on this node"
    );
    case.survey.stored.registry.range = numbered(1).range;
    assert_eq!(case.shared(), numbered(1), "after a change under 0.4.0");
}

#[test]
fn returning_node_gives_up_a_prefix_that_the_running_nodes_and_the_record_lack() {
    let without_prefix = Shared {
        ipv6_prefix: None,
        ..numbered(1)
    };
    let mut case = Case::new_cluster();
    case.state = State::Marked(Mark {
        shared: numbered(1),
        ..mark_of_0_4_0(UID)
    });
    case.annotate(0, numbered(1));
    case.store(UID, without_prefix, true);
    assert_eq!(case.shared(), numbered(1), "after a restore of both objects");
    case.annotate(1, without_prefix);
    assert_eq!(case.shared(), without_prefix);
    case.variables.push(("WEAVE_IPV6_PREFIX", "fd00:1::/96"));
    assert_eq!(case.shared(), numbered(1), "while an update turns IPv6 on");
}

#[test]
fn record_changes_with_most_of_the_nodes_that_are_up() {
    let prevails = |case: &Case| {
        agreement::prevails(
            "n00",
            numbered(2),
            case.survey.stored.record.as_ref(),
            &case.nodes,
        )
    };
    let mut case = Case::new_cluster();
    case.store(UID, numbered(1), true);
    case.annotate(1, numbered(1));
    assert!(!prevails(&case));
    case.annotate(2, numbered(2));
    assert!(prevails(&case));
    case.nodes.0.get_mut("n02").unwrap().is_silent = true;
    assert!(!prevails(&case));
}

#[test]
fn dual_stack_move_avoids_and_remembers_both_ranges_of_the_other_network() {
    let mut case = Case::new_cluster();
    case.nodes.0.get_mut("n01").unwrap().ipv6_part = "fd00:244:0:1::/64".parse().ok();
    let before_the_declaration = case.shared();
    case.variables.push(("MOVE_FROM", "10.244.0.0/16"));
    let moving = case.shared();
    let former: ipnetwork::Ipv6Network = "fd00:244::/56".parse().unwrap();
    assert_eq!(moving.moved_from.unwrap().ipv6, Some(former));
    assert!(!former.contains(moving.ipv6_prefix.unwrap().whole().ip()));
    case.store(UID, before_the_declaration, false);
    assert_eq!(case.shared(), moving);

    case.variables[1].1 = "fd00:244::/48,10.244.0.0/16";
    case.variables.push(("WEAVE_IPV6_PREFIX", "fd00:244:0:ffff::/96"));
    assert!(
        case.plan()
            .unwrap_err()
            .to_string()
            .contains("overlaps fd00:244::/48")
    );

    case.variables.truncate(1);
    case.store(UID, moving, true);
    assert_eq!(case.shared(), moving);
}
