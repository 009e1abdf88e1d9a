use serde_json::{Value, json};

use super::*;

fn host(name: &str, more: &Value) -> Value {
    let mut host = json!({ "peer": { "name": format!("7a:00:00:00:00:0{}", &name[1..]), "nickname": name } });
    let (fields, more) = (host.as_object_mut().unwrap(), more.as_object().unwrap());
    fields.extend(more.clone());
    host
}

fn next(name: &str, path: Option<&str>) -> Value {
    let mut next = host(name, &json!({ "mtu": 1450 }));
    if let Some(path) = path {
        next["path"] = path.into();
    }
    next
}

fn seen(device: &str, sent: bool, reply: bool) -> Value {
    json!({ "device": device, "sent": sent, "reply": reply })
}

fn kinds(hosts: &[Value], probe: &Value) -> Vec<(Kind, String)> {
    let causes = causes(hosts, probe).into_iter();
    causes
        .map(|cause| (cause.kind, cause.peer.nickname.to_string()))
        .collect()
}

fn causes(hosts: &[Value], probe: &Value) -> Vec<TraceCause> {
    trace_causes(&trace(hosts, probe))
}

fn trace(hosts: &[Value], probe: &Value) -> Trace {
    let end = |host: &str, n: u8| {
        json!({
            "peer": { "name": format!("7a:00:00:00:00:0{}", &host[1..]), "nickname": host },
            "container": format!("c{n}"), "address": format!("10.32.0.{n}"), "mac": format!("02:00:00:00:00:0{n}"),
        })
    };
    let trace = json!({ "from": end("h1", 1), "to": end("h2", 2), "hosts": hosts, "probe": probe });
    serde_json::from_value(trace).unwrap()
}

#[test]
fn names_the_place_at_which_a_probe_was_lost() {
    let lost = json!({ "echo": { "result": "unanswered" } });
    let left = [seen("veth1", false, false), seen("vxlan", true, false)];
    let arrived = [seen("vxlan", false, false), seen("veth2", true, false)];
    let replied = [
        &arrived[..],
        &[seen("veth2", false, true), seen("vxlan", true, true)],
    ]
    .concat();
    let first = |seen: &[Value]| {
        host(
            "h1",
            &json!({ "next": next("h2", Some("fastdp")), "sightings": seen }),
        )
    };
    let second = |seen: &[Value]| host("h2", &json!({ "sightings": seen }));
    let drop = |reason: &str| json!({ "place": "eth0", "reason": reason, "packets": 3 });
    let mut dropped = second(&arrived);
    dropped["drops"] = json!([drop("NETFILTER_DROP")]);
    let message = &causes(&[first(&left), dropped], &lost)[0].message;
    assert!(
        message.ends_with("dropped packets meanwhile: 3 at eth0 (NETFILTER_DROP)"),
        "{message}"
    );
    for (hosts, kind, at) in [
        (vec![first(&[]), second(&[])], Kind::LostOnHost, "h1"),
        (vec![first(&left[..1]), second(&[])], Kind::LostOnHost, "h1"),
        (vec![first(&left), second(&[])], Kind::LostBetweenHosts, "h1"),
        (vec![first(&left), second(&arrived[..1])], Kind::LostOnHost, "h2"),
        (vec![first(&left), second(&arrived)], Kind::NoReply, "h2"),
        (vec![first(&left), second(&replied)], Kind::ReplyLost, "h2"),
        (
            vec![host("h1", &json!({ "next": next("h2", None) })), second(&[])],
            Kind::NoPath,
            "h1",
        ),
        (vec![host("h1", &json!({}))], Kind::NoRoute, "h1"),
        (
            vec![first(&left), host("h2", &json!({ "error": "no answer" }))],
            Kind::HostSilent,
            "h2",
        ),
    ] {
        let found = kinds(&hosts, &lost);
        assert_eq!(found.first(), Some(&(kind, at.to_owned())), "{hosts:?}");
    }
}

#[test]
fn names_decisions_that_do_not_lead_to_the_receiver() {
    let deliver = |container| json!({ "kind": "deliver", "port": "veth", "container": container });
    let elsewhere = host("h3", &json!({ "table": "bridge" }));
    for (decision, expected) in [
        (json!({ "action": deliver("c2") }), Kind::LostOnHost),
        (json!({ "action": { "kind": "flood" } }), Kind::LostOnHost),
        (
            json!({ "action": deliver("c2"), "flow_differs": true }),
            Kind::WrongFlow,
        ),
        (json!({ "action": deliver("c9") }), Kind::DuplicateMac),
        (
            json!({ "action": { "kind": "flood" }, "station": elsewhere }),
            Kind::DuplicateMac,
        ),
        (
            json!({ "action": { "kind": "drop", "reason": "switch_wrong_relay" } }),
            Kind::Dropped,
        ),
    ] {
        let hosts = [host("h2", &json!({ "decision": decision }))];
        let found = kinds(&hosts, &json!({ "echo": { "result": "unanswered" } }));
        assert_eq!(found[0].0, expected, "{decision}");
    }
}

#[test]
fn names_causes_in_the_containers() {
    let hosts = [
        host("h1", &json!({ "next": next("h2", Some("fastdp")) })),
        host("h2", &json!({})),
    ];
    let answered = json!({ "result": "answered", "rtt_us": 100 });
    let unanswered = json!({ "result": "unanswered" });
    for (probe, expected) in [
        (
            json!({ "echo": answered, "large_echo": answered, "tcp": "open" }),
            None,
        ),
        (
            json!({ "echo": { "result": "not_sent", "error": "network is unreachable" } }),
            Some((Kind::CannotSend, "h1")),
        ),
        (
            json!({ "echo": unanswered, "neighbor": "02:00:00:00:00:09", "direct_echo": answered }),
            Some((Kind::StaleNeighbor, "h1")),
        ),
        (
            json!({ "echo": answered, "rivals": ["02:00:00:00:00:09"] }),
            Some((Kind::DuplicateAddress, "h2")),
        ),
        (
            json!({ "echo": answered, "large_echo": unanswered }),
            Some((Kind::LargePackets, "h1")),
        ),
        (
            json!({ "echo": answered, "tcp": "closed" }),
            Some((Kind::PortClosed, "h2")),
        ),
        (
            json!({ "echo": answered, "tcp": "filtered" }),
            Some((Kind::PortFiltered, "h2")),
        ),
    ] {
        let expected = expected.map(|(kind, host)| (kind, host.to_owned()));
        assert_eq!(kinds(&hosts, &probe).into_iter().next(), expected, "{probe}");
    }
    let apart = json!({ "echo": { "result": "not_sent", "error": "it has no address in the subnet" } });
    assert_eq!(kinds(&hosts, &apart), [(Kind::CannotSend, "h1".to_owned())]);
}

/// Returns two hosts that pass the probe to the receiver, or to no device
fn way(is_passed: bool) -> [Value; 2] {
    let arrived = [seen("vxlan", false, false), seen("veth2", true, false)];
    let left = [seen("veth1", false, false), seen("vxlan", true, false)];
    [
        host(
            "h1",
            &json!({ "next": next("h2", Some("fastdp")), "sightings": left }),
        ),
        host("h2", &json!({ "sightings": arrived[..=usize::from(is_passed)] })),
    ]
}

#[test]
fn tcp_decides_if_echoes_are_not_answered() {
    for (tcp, is_passed, delivered, expected) in [
        ("open", true, true, &[Kind::EchoIgnored][..]),
        ("open", false, true, &[Kind::EchoIgnored]),
        ("closed", true, false, &[Kind::PortClosed, Kind::EchoIgnored]),
        ("closed", false, false, &[Kind::LostOnHost, Kind::PortClosed]),
        ("filtered", true, false, &[Kind::NoReply]),
    ] {
        let trace = trace(
            &way(is_passed),
            &json!({ "echo": { "result": "unanswered" }, "tcp": tcp }),
        );
        let found: Vec<Kind> = trace_causes(&trace).iter().map(|cause| cause.kind).collect();
        assert_eq!(
            (is_delivered(&trace.probe), &found[..]),
            (delivered, expected),
            "{tcp}"
        );
    }
}

#[test]
fn route_or_port_of_a_container_is_the_only_cause() {
    let via = json!({ "route": { "kind": "elsewhere", "device": "eth0", "gateway": "172.17.0.1" } });
    let port = |fault| json!({ "port": { "device": "veth", "fault": fault } });
    for (settings, kind, text) in [
        (via, Kind::WrongRoute, "through eth0 via 172.17.0.1"),
        (
            json!({ "route": { "kind": "missing" } }),
            Kind::WrongRoute,
            "no route",
        ),
        (port("not_forwarding"), Kind::PortBlocked, "dev veth state 3"),
        (port("isolated"), Kind::PortBlocked, "dev veth isolated off"),
    ] {
        for at in ["h1", "h2"] {
            let mut hosts = way(false);
            hosts[1]["decision"] = json!({ "action": { "kind": "drop", "reason": "switch_hairpin" } });
            let mut trace = trace(&hosts, &json!({ "echo": { "result": "unanswered" } }));
            let end = if at == "h1" {
                &mut trace.from_settings
            } else {
                &mut trace.to_settings
            };
            *end = serde_json::from_value(settings.clone()).unwrap();
            let causes = trace_causes(&trace);
            let is_right = |cause: &TraceCause| {
                cause.kind == kind && cause.peer.nickname.as_str() == at && cause.message.contains(text)
            };
            assert!(matches!(&causes[..], [cause] if is_right(cause)), "{causes:?}");
        }
    }
}

#[test]
fn one_isolated_port_stops_no_frame_within_a_host() {
    let isolated = json!({ "port": { "device": "veth", "fault": "isolated" } });
    let mut trace = trace(&way(true)[1..], &json!({ "echo": { "result": "unanswered" } }));
    trace.from.peer = trace.to.peer.clone();
    trace.to_settings = serde_json::from_value(isolated).unwrap();
    assert_eq!(trace_causes(&trace)[0].kind, Kind::NoReply);
    trace.from_settings = trace.to_settings.clone();
    assert_eq!(trace_causes(&trace)[0].kind, Kind::PortBlocked);
}

#[test]
fn names_loss_on_the_way_but_not_elsewhere() {
    let answered = json!({ "result": "answered", "rtt_us": 100 });
    for echo in [answered, json!({ "result": "unanswered" })] {
        for (at, other, is_named) in [(0, 2, true), (1, 1, true), (0, 3, false)] {
            let mut hosts = way(true);
            let subject = format!("7a:00:00:00:00:0{other}(h{other})");
            hosts[at]["problems"] = json!([{ "kind": "loss", "subject": subject, "message": "20%" }]);
            let causes = causes(&hosts, &json!({ "echo": echo }));
            let first = causes.first().filter(|cause| cause.message.contains("20%"));
            assert_eq!(
                first.map(|cause| cause.kind),
                is_named.then_some(Kind::Loss),
                "{causes:?}"
            );
        }
    }
}
