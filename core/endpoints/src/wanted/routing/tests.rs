use std::sync::Arc;

use api::{Labels, ListedRoute};

use super::*;
use crate::floating::Floating;
use crate::{InterfaceId, LabelsByWriter};

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 32, 1, 7);

#[test]
fn a_selected_container_is_refused_until_its_router_confirms_it() {
    assert!(refuses(&routing(Some(billing()), |_floating| {}).unwrap()));
    assert!(!refuses(
        &routing(Some(billing()), |floating| floating.routes[0].confirmed =
            [ADDRESS].into())
        .unwrap()
    ));
}

#[test]
fn a_container_with_unknown_labels_may_be_a_selected_one() {
    assert!(refuses(&routing(None, |_floating| {}).unwrap()));
}

#[test]
fn other_labels_internal_networks_and_unaccepted_routes_get_no_rules() {
    assert_eq!(routing(Some(Labels::new()), |_floating| {}), None);
    assert_eq!(
        routing(Some(billing()), |floating| floating.internal =
            ["10.32.1.0/24".parse().unwrap()].into()),
        None
    );
    assert_eq!(
        routing(Some(billing()), |floating| floating.routes[0].listed.accepted =
            false),
        None
    );
}

#[test]
fn a_direct_way_comes_first_unless_the_route_has_a_selector() {
    let last_priority = |selector| {
        let routing = routing(Some(billing()), |floating| {
            floating.routes[0].id = "direct".to_owned();
            floating.routes[0].listed.selector = selector;
        });
        routing.unwrap().rules.pop_last().unwrap().0.priority
    };
    assert!(last_priority(Labels::new()) > AFTER_MAIN);
    assert!(last_priority(billing()) < BEFORE_MAIN + FOR_ALL);
}

#[test]
fn a_wide_route_spares_the_own_host_and_without_a_selector_its_lan() {
    for (selector, spared) in [
        (billing(), &["192.168.50.129/32"][..]),
        (Labels::new(), &["192.168.50.129/32", "192.168.50.128/25"]),
    ] {
        let routing = routing(Some(billing()), |floating| {
            floating.routes[0].listed.selector = selector;
        });
        let rules = routing.unwrap().rules.into_iter();
        let earlier = rules.take_while(|(_rule, target)| {
            matches!(target, RoutingTarget::Main | RoutingTarget::LongerThan(_))
        });
        let direct = earlier.filter(|(_rule, target)| *target == RoutingTarget::Main);
        assert_eq!(
            Vec::from_iter(direct.map(|(rule, _target)| rule.to.to_string())),
            spared
        );
    }
}

#[test]
fn a_selected_container_outside_all_known_subnets_is_refused() {
    let routing = routing(Some(billing()), |floating| {
        floating.subnets.clear();
        floating.routes[0].confirmed = [ADDRESS].into();
    });
    assert!(refuses(&routing.unwrap()));
}

fn billing() -> Labels {
    [("app".to_owned(), "billing".to_owned())].into()
}

fn refuses(routing: &Routing) -> bool {
    routing
        .rules
        .values()
        .any(|target| *target == RoutingTarget::Unreachable)
}

fn routing(labels: Option<Labels>, change: impl FnOnce(&mut Floating)) -> Option<Routing> {
    let mut listed = ListedRoute::new(
        "192.168.50.0/24".parse().unwrap(),
        billing(),
        Ipv4Addr::new(10, 32, 0, 2),
    );
    listed.accepted = true;
    let route = AdvertisedRoute {
        id: "remote".to_owned(),
        listed,
        router_addresses: Vec::new(),
        own: None,
        is_held: false,
        is_handed_over: false,
        selected: BTreeSet::new(),
        confirmed: BTreeSet::new(),
    };
    let mut floating = Floating {
        routes: vec![route],
        subnets: ["10.32.0.0/12".parse().unwrap()].into(),
        ..Floating::default()
    };
    change(&mut floating);
    let record = Record {
        addresses: vec![IpNetwork::new(ADDRESS.into(), 24).unwrap()],
        labels: LabelsByWriter {
            runtime: labels,
            administrator: None,
        },
        ..Record::new(InterfaceId::of("c1".parse().unwrap()))
    };
    let view = View {
        floating: Arc::new(floating),
        direct_routes: ["direct".to_owned()].into(),
        host_networks: ["192.168.50.129/25".parse().unwrap()].into(),
        ..View::default()
    };
    view.routing(&[&record])
}
