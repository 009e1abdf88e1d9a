use api::PortProtocol::{Tcp, Udp};
use lab::backend::Backend::{self, Bridge, OpenVswitch};

use super::promises::Promise::{DoesNotReach, Reaches, Unspecified};
use super::promises::{Age, HIGH_PORT, LOW_PORT, Promise, Route};
use super::*;
use crate::life_cycle::step::parse_list;

/// A client on host1, and a server on host2
const PAIR: &str = "start box1 host1 attach web active; start box2 host2 attach db active";

const ROUTE: Route = Route {
    version: lab::ipv6::IpVersion::V4,
    client: ContainerId(1),
    server: ContainerId(2),
    service: None,
    protocol: Tcp,
    port: LOW_PORT,
};

#[test]
fn policies_of_both_ends_decide() {
    for (steps, expected) in [
        ("", Reaches),
        ("apply-policy host3 db ingress web all-ports", Reaches),
        ("apply-policy host3 db ingress job all-ports", DoesNotReach),
        ("apply-policy host3 db egress job all-ports", Reaches),
        ("apply-policy host3 web egress job all-ports", DoesNotReach),
        (
            "apply-policy host3 db ingress job all-ports; label box1 job",
            Reaches,
        ),
        (
            "apply-policy host3 db ingress job all-ports; delete-policy host1 db ingress",
            Reaches,
        ),
    ] {
        assert_eq!(promise(&format!("{PAIR}; {steps}"), Bridge), expected, "{steps}");
    }
}

#[test]
fn rule_with_port_allows_nothing_else() {
    let model = after(&format!("{PAIR}; apply-policy host1 db ingress web low-port"));
    let promise = |protocol, port| {
        model.promise(
            Route {
                protocol,
                port,
                ..ROUTE
            },
            Age::New,
            Bridge,
        )
    };
    assert_eq!(promise(Tcp, LOW_PORT), Reaches);
    assert_eq!(promise(Tcp, HIGH_PORT), DoesNotReach);
    assert_eq!(promise(Udp, LOW_PORT), DoesNotReach);
}

#[test]
fn without_weaved_open_vswitch_forwards_only_for_known_and_local_pairs() {
    let strangers =
        "start box1 host1 attach web standby; start box2 host2 attach db active; kill-weaved host2";
    let local = "start box1 host2 attach web standby; start box2 host2 attach db active; kill-weaved host2";
    assert_eq!(
        promise(&format!("{PAIR}; kill-weaved host2"), OpenVswitch),
        Reaches
    );
    assert_eq!(promise(strangers, OpenVswitch), Unspecified);
    assert_eq!(promise(strangers, Bridge), Reaches);
    assert_eq!(promise(local, OpenVswitch), Reaches);
}

#[test]
fn stopped_host_is_kept_only_by_peers_that_saw_it_stop_and_only_for_a_while() {
    for (steps, expected) in [
        ("restart-weaved host1", Reaches),
        ("cut-off host1; reconnect host1", Unspecified),
    ] {
        let steps = format!("{PAIR}; stop-weaved host2; {steps}");
        assert_eq!(promise(&steps, Bridge), expected, "{steps}");
    }
    let mut model = after(&format!("{PAIR}; stop-weaved host2"));
    model.end_stop_grace();
    assert_eq!(model.promise(ROUTE, Age::Established, Bridge), Unspecified);
}

#[test]
fn absent_host_keeps_its_rules_and_gets_changes_when_it_returns() {
    let allow = "apply-policy host1 db ingress web all-ports";
    let forbid = "apply-policy host1 db ingress job all-ports";
    for (steps, expected) in [
        (format!("{forbid}; stop-weaved host2"), DoesNotReach),
        (format!("stop-weaved host2; {forbid}"), Unspecified),
        (
            format!("stop-weaved host2; {forbid}; start-weaved host2"),
            DoesNotReach,
        ),
        (
            format!("{forbid}; stop-weaved host2; label box1 job"),
            Unspecified,
        ),
        (format!("{forbid}; lose-state host2"), DoesNotReach),
        (
            format!("{allow}; stop-weaved host2; restart box1; {forbid}"),
            Unspecified,
        ),
        (format!("{forbid}; stop-weaved host2; restart box1"), DoesNotReach),
    ] {
        assert_eq!(promise(&format!("{PAIR}; {steps}"), Bridge), expected, "{steps}");
    }
}

#[test]
fn first_policy_may_not_match_the_containers_of_an_absent_host() {
    let allow = "apply-policy host2 db ingress web all-ports";
    let earlier = "apply-policy host2 job ingress web all-ports";
    assert_eq!(
        promise(&format!("{PAIR}; stop-weaved host1; {allow}"), Bridge),
        Unspecified
    );
    assert_eq!(
        promise(&format!("{PAIR}; {earlier}; stop-weaved host1; {allow}"), Bridge),
        Reaches
    );
}

#[test]
fn container_of_the_proxy_keeps_its_address_unless_the_state_was_lost() {
    let changes = |steps: &str| {
        let model = after(&format!("start box1 host1 proxy web active; {steps}"));
        model.containers[&ContainerId(1)].address_changes
    };
    assert_eq!(
        changes("restart box1; power-off host1; power-on host1; lose-state host1"),
        0
    );
    assert_eq!(changes("lose-state host1; restart box1; restart box1"), 1);
}

#[test]
fn names_of_unreachable_hosts_end_and_those_of_stopped_ones_may_stay() {
    let name_on_host1 = |steps: &str| {
        let model = after(&format!(
            "{PAIR}; add-name box1 shop; add-name box2 shop; {steps}"
        ));
        let mut promises = model.name_promises(HostId(1)).into_iter();
        let shop = promises.find(|promise| promise.name == "shop").unwrap();
        (shop.holders.len(), shop.is_complete)
    };
    assert_eq!(name_on_host1(""), (2, true));
    assert_eq!(name_on_host1("restart box2"), (1, true));
    assert_eq!(name_on_host1("cut-off host2"), (1, true));
    assert_eq!(name_on_host1("stop-weaved host2"), (1, false));
}

#[test]
fn names_of_an_unreachable_host_may_stay_beside_a_stopped_one() {
    let must_end = |steps: &str| {
        let promises = after(&format!("{PAIR}; {steps}")).name_promises(HostId(1));
        promises
            .iter()
            .any(|promise| promise.name == "box2" && promise.is_complete)
    };
    assert!(!must_end("stop-weaved host3; cut-off host2"));
    assert!(must_end("stop-weaved host3; cut-off host2; start-weaved host3"));
}

#[test]
fn container_of_docker_returns_once_its_host_is_complete() {
    let phase = |steps: &str| {
        let model = after(&format!("start box1 host1 driver web active; {steps}"));
        model.containers[&ContainerId(1)].phase
    };
    assert_eq!(phase("crash box1"), Phase::Running);
    assert_eq!(phase("stop-weaved host1; crash box1"), Phase::Waiting);
    assert_eq!(
        phase("stop-weaved host1; crash box1; start-weaved host1"),
        Phase::Running
    );
    assert_eq!(phase("power-off host1; power-on host1"), Phase::Running);
    assert_eq!(phase("replace host1"), Phase::Removed);
}

#[test]
fn refuses_steps_whose_success_is_not_promised() {
    for (steps, refused) in [
        ("", "start box1 host3 proxy web active"),
        ("", "remove box1"),
        ("", "cut-off host9"),
        ("stop-weaved host1", "start box1 host1 attach web active"),
        ("cut-off host3", "start box1 host1 project web active"),
        (
            "replace host1; cut-off host1",
            "start box1 host1 attach web active",
        ),
        (
            "cut-off host3; apply-policy host1 db ingress web all-ports",
            "delete-policy host3 db ingress",
        ),
    ] {
        assert!(!after(steps).allows(refused.parse().unwrap()), "{refused}");
    }
}

#[test]
fn reserved_address_leaves_only_an_unreachable_holder() {
    let holder = "start box1 host1 reserved db active";
    let claim = "start box2 host2 reserved db active";
    for (fault, is_granted) in [
        ("", false),
        ("stop-weaved host1", false),
        ("cut-off host1", true),
        ("power-off host1", true),
    ] {
        let model = after(&format!("{holder}; {fault}"));
        assert_eq!(model.allows(claim.parse().unwrap()), is_granted, "{fault}");
    }
    let reunion = format!("{holder}; cut-off host1; {claim}; reconnect host1");
    assert_eq!(after(&reunion).holder(), Some(ContainerId(2)));
    assert!(!after(&reunion).is_healthy());
    assert!(after(&format!("{reunion}; remove box1")).is_healthy());
}

#[test]
fn selected_container_is_routed_while_it_reaches_a_router() {
    for (steps, expected) in [
        ("", 1),
        ("power-off host3", 0),
        ("lose-state host3", 0),
        ("advertise host2; power-off host3", 1),
        ("cut-off host1", 0),
        ("label box2 web", 2),
        ("apply-policy host1 web egress db all-ports", 0),
    ] {
        let model = after(&format!("{PAIR}; advertise host3; {steps}"));
        assert_eq!(model.routed().count(), expected, "{steps}");
    }
}

fn promise(steps: &str, backend: Backend) -> Promise {
    after(steps).promise(ROUTE, Age::New, backend)
}

fn after(steps: &str) -> Model {
    parse_list(steps)
        .unwrap()
        .into_iter()
        .fold(Model::new(), |model, step| {
            assert!(model.allows(step), "{step}");
            model.after(step)
        })
}
