//! Causes of a lost probe, from what the hosts on its way report.

use api::{
    Echo, PeerRef, PortState, Probe, Sighting, Trace, TraceAction, TraceCause, TraceCauseKind as Kind,
    TraceHost,
};

/// Returns the causes of a failed trace, the most probable first
///
/// A probe that was delivered may have causes as well: those of failures that come and go.
pub fn trace_causes(trace: &Trace) -> Vec<TraceCause> {
    let mut causes: Vec<TraceCause> = rivals(trace).collect();
    if trace.probe.echo.is_answered() {
        causes.extend(large_packets(trace));
        causes.extend(trace.hosts.iter().filter_map(|host| wrong_path(trace, host)));
    } else {
        causes.extend(silent_hosts(trace));
        causes.extend(way_ends(trace));
        causes.extend(sender(trace));
        causes.extend(trace.hosts.iter().filter_map(|host| wrong_decision(trace, host)));
        causes.extend(host_problems(trace));
        causes.extend(lost(trace));
    }
    causes.extend(port(trace));
    causes
}

fn cause(kind: Kind, peer: &PeerRef, message: String) -> TraceCause {
    TraceCause {
        kind,
        peer: peer.clone(),
        message,
    }
}

/// Returns a cause for each other interface with the receiver's address: frames go to either
fn rivals(trace: &Trace) -> impl Iterator<Item = TraceCause> {
    trace.probe.rivals.iter().map(|mac| {
        let text = format!(
            "a second interface, with the MAC address {mac}, also has the address {}: remove it there, or stop its \
             container",
            trace.to.address
        );
        cause(Kind::DuplicateAddress, &trace.to.peer, text)
    })
}

fn silent_hosts(trace: &Trace) -> Option<TraceCause> {
    let silent = trace.hosts.iter().find(|host| host.error.is_some())?;
    let error = silent.error.as_deref().unwrap_or_default();
    Some(cause(Kind::HostSilent, &silent.peer, error.to_owned()))
}

/// Returns the cause if the way ends before the receiver's host
fn way_ends(trace: &Trace) -> Option<TraceCause> {
    let last = trace.hosts.last().filter(|last| last.error.is_none())?;
    let mut hops = trace
        .hosts
        .iter()
        .filter_map(|host| Some((host, host.next.as_ref()?)));
    if let Some((host, next)) = hops.find(|(_host, next)| next.path.is_none()) {
        let reason = next.reason.as_deref().unwrap_or("no heartbeat arrives");
        let text = format!("no path to {} works: {reason}", next.peer.nickname);
        return Some(cause(Kind::NoPath, &host.peer, text));
    }
    (last.next.is_none() && last.peer.name != trace.to.peer.name).then(|| {
        let text = format!(
            "has no route to {}; see weavectl status connections there",
            trace.to.peer.nickname
        );
        cause(Kind::NoRoute, &last.peer, text)
    })
}

/// Returns the causes in the sender's own namespace
fn sender(trace: &Trace) -> Option<TraceCause> {
    let (host, probe) = (&trace.from.peer, &trace.probe);
    if let Echo::NotSent { error } = &probe.echo {
        let text = format!("{} cannot send: {error}", trace.from);
        return Some(cause(Kind::CannotSend, host, text));
    }
    let found = probe.neighbor.filter(|found| *found != trace.to.mac)?;
    let works = if is_direct_answered(probe) {
        "; frames to the right address arrive"
    } else {
        ""
    };
    let text = format!(
        "{} takes {found} for the MAC address of {}, which is {}{works}: run `ip neighbor delete {} dev ethwe` in the \
         container, and look for a second container with this address",
        trace.from, trace.to, trace.to.mac, trace.to.address
    );
    Some(cause(Kind::StaleNeighbor, host, text))
}

/// Returns the cause if a host does not forward the frames toward the receiver
fn wrong_decision(trace: &Trace, host: &TraceHost) -> Option<TraceCause> {
    let (decision, to) = (host.decision.as_ref()?, &trace.to);
    let duplicate = |place: String| {
        let text = format!(
            "the MAC address {} of {to} was last seen {place}: give the interface there another MAC address, or \
             remove the bridge that repeats the frames",
            to.mac
        );
        (Kind::DuplicateMac, text)
    };
    let (kind, text) = match (&decision.action, &decision.station) {
        _ if decision.flow_differs => (
            Kind::WrongFlow,
            "the kernel's flow differs from the decision of weaved, which restores the flow within 30 s: stop the \
             program that changes the datapath"
                .to_owned(),
        ),
        (TraceAction::Deliver { port, container }, _) if container.as_ref() != Some(&to.container) => {
            duplicate(format!("on the port {port}"))
        }
        (_, Some(station)) if station.peer.name != to.peer.name => duplicate(format!("on {}", station.peer.nickname)),
        (TraceAction::Drop { reason }, _) => (
            Kind::Dropped,
            format!("weaved drops the frames ({reason}): run weavectl check on this host"),
        ),
        (TraceAction::Deliver { .. } | TraceAction::Forward { .. } | TraceAction::Flood { .. }, _) => return None,
    };
    Some(cause(kind, &host.peer, text))
}

/// Returns the cause if the counters or the tables of a host contradict its choice of a path
fn wrong_path(trace: &Trace, host: &TraceHost) -> Option<TraceCause> {
    let counted = host.problems.iter().find(|problem| {
        problem.kind == api::ProblemKind::WrongPath
            && trace
                .hosts
                .iter()
                .any(|other| other.peer.to_string() == problem.subject)
    });
    let text = match counted {
        Some(problem) => format!("{}: {}", problem.subject, problem.message),
        None => {
            let (next, hop) = (host.next.as_ref()?, host.decision.as_ref()?.action.hop()?);
            let chosen = next
                .path
                .filter(|path| hop.peer == next.peer && hop.path != *path)?;
            format!(
                "the path to {} is {chosen}, but these frames leave by {}: run weavectl check on this host",
                next.peer.nickname, hop.path
            )
        }
    };
    Some(cause(Kind::WrongPath, &host.peer, text))
}

fn is_direct_answered(probe: &Probe) -> bool {
    probe.direct_echo.as_ref().is_some_and(Echo::is_answered)
}

fn host_problems(trace: &Trace) -> impl Iterator<Item = TraceCause> {
    trace.hosts.iter().flat_map(|host| {
        let concerns = |problem: &&api::Problem| {
            problem.kind != api::ProblemKind::Container
                || [&trace.from, &trace.to]
                    .iter()
                    .any(|end| problem.subject.contains(end.container.as_str()))
        };
        host.problems.iter().filter(concerns).map(|problem| {
            let text = format!("{}: {}", problem.subject, problem.message);
            cause(Kind::HostProblem, &host.peer, text)
        })
    })
}

/// Returns the cause from the last place at which the probe or its reply was seen
///
/// If the kernel dropped packets on that host, the text has its reasons.
fn lost(trace: &Trace) -> Option<TraceCause> {
    let found = place_of_loss(trace)?;
    let drops = trace.hosts.iter().filter(|host| host.peer == found.peer);
    let drops = drops.flat_map(|host| &host.drops);
    let drops: Vec<String> = drops
        .map(|drop| format!("{} at {} ({})", drop.packets, drop.place, drop.reason))
        .collect();
    let message = match drops.is_empty() {
        true => found.message,
        false => format!(
            "{}; its kernel dropped packets meanwhile: {}",
            found.message,
            drops.join(", ")
        ),
    };
    Some(TraceCause { message, ..found })
}

fn place_of_loss(trace: &Trace) -> Option<TraceCause> {
    if trace.hosts.iter().any(|host| host.error.is_some()) {
        return None;
    }
    let (first, last) = (trace.hosts.first()?, trace.hosts.last()?);
    let saw = |host: &TraceHost, is_reply| host.sightings.iter().any(|seen| seen.reply == is_reply);
    if saw(last, true) {
        let host = trace.hosts.iter().find(|host| saw(host, true)).unwrap_or(last);
        let text = match host.peer == first.peer {
            true => format!(
                "the reply arrived at the host of {}, but not in the container",
                trace.from
            ),
            false => format!("{} replied, and the reply was lost after this host", trace.to),
        };
        return Some(cause(Kind::ReplyLost, &host.peer, text));
    }
    let reached = trace.hosts.iter().rfind(|host| saw(host, false));
    let Some(reached) = reached else {
        let text = format!(
            "no frame of {} arrived on the switch: its interface may be down or detached; see weavectl ps",
            trace.from
        );
        return Some(cause(Kind::LostOnHost, &first.peer, text));
    };
    let left = |seen: &&Sighting| seen.sent && !seen.reply;
    let device = reached
        .sightings
        .iter()
        .rfind(left)
        .map(|seen| seen.device.as_str());
    let is_last = reached.peer == last.peer;
    let next = match &reached.next {
        _ if is_last => trace.to.to_string(),
        Some(next) => next.peer.nickname.to_string(),
        None => "the next host".to_owned(),
    };
    let (kind, text) = match device {
        None => (
            Kind::LostOnHost,
            format!(
                "the frame arrived, but no device sent it to {next}: look for packet filters (weavectl check)"
            ),
        ),
        Some(device) if is_last => (
            Kind::NoReply,
            format!(
                "the frame went to {next} through {device}, without a reply: its packet filter or ARP settings may \
                 drop it"
            ),
        ),
        Some(device) => (
            Kind::LostBetweenHosts,
            format!(
                "the frame left through {device} and did not arrive at {next}: a firewall between both hosts may drop it"
            ),
        ),
    };
    Some(cause(kind, &reached.peer, text))
}

fn large_packets(trace: &Trace) -> Option<TraceCause> {
    let large = trace
        .probe
        .large_echo
        .as_ref()
        .filter(|echo| !echo.is_answered())?;
    let reason = match large {
        Echo::NotSent { error } => format!(": {error}"),
        Echo::Answered { .. } | Echo::Unanswered => String::new(),
    };
    let next = trace.hosts.iter().filter_map(|host| host.next.as_ref()?.mtu);
    let path = next
        .min()
        .map_or_else(String::new, |mtu| format!("; the path carries {mtu} bytes"));
    let text = format!(
        "small packets arrive, packets of the full MTU do not{reason}{path}: set --mtu on all hosts, or let ICMP pass \
         between them"
    );
    Some(cause(Kind::LargePackets, &trace.from.peer, text))
}

fn port(trace: &Trace) -> Option<TraceCause> {
    let (host, to) = (&trace.to.peer, &trace.to);
    let port = trace.tcp_port.unwrap_or_default();
    let (kind, text) = match trace.probe.tcp? {
        PortState::Open => return None,
        PortState::Closed => {
            let text = format!(
                "{to} refuses connections to TCP port {port}: no program listens at {}",
                to.address
            );
            (Kind::PortClosed, text)
        }
        // The same cause as that of the lost echoes
        PortState::Filtered if !trace.probe.echo.is_answered() => return None,
        PortState::Filtered => {
            let text = format!(
                "{to} answers echoes, but not on TCP port {port}: a packet filter in the container may drop the packets"
            );
            (Kind::PortFiltered, text)
        }
    };
    Some(cause(kind, host, text))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn host(name: &str, more: &Value) -> Value {
        let mut host =
            json!({ "peer": { "name": format!("7a:00:00:00:00:0{}", &name[1..]), "nickname": name } });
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
        let end = |host: &str, n: u8| {
            json!({
                "peer": { "name": format!("7a:00:00:00:00:0{}", &host[1..]), "nickname": host },
                "container": format!("c{n}"), "address": format!("10.32.0.{n}"), "mac": format!("02:00:00:00:00:0{n}"),
            })
        };
        let trace = json!({ "from": end("h1", 1), "to": end("h2", 2), "hosts": hosts, "probe": probe });
        let trace: Trace = serde_json::from_value(trace).unwrap();
        trace_causes(&trace)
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
    }
}
