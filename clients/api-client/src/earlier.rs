//! Responses of weaved 0.1.0, which still runs between the installation of an upgrade and its restart.

use api::{ProblemKind, routes};
use serde_json::{Map, Value, json};

/// Version of the control protocol of weaved 0.1.0; the programs of 0.2.0 print the same version number
const PROTOCOL: u64 = 3;

/// Returns a response of weaved 0.1.0 in the present form; none for a route whose form is the same
pub(crate) fn translate(path: &str, bytes: &[u8]) -> Option<Value> {
    let translate: fn(&mut Value) = match path {
        _ if path == routes::STATUS.path => status,
        _ if path == routes::CONNECTIONS.path => connections,
        _ if path == routes::PEERS.path => peers,
        _ if path == routes::FLOWS.path => flows,
        _ if path == routes::REPORT.path => report,
        _ => return None,
    };
    let mut response = serde_json::from_slice(bytes).ok()?;
    translate(&mut response);
    Some(response)
}

fn report(report: &mut Value) {
    for (name, part) in report.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "status" => status(part),
            "connections" => connections(part),
            "peers" => peers(part),
            "flows" => flows(part),
            _ => {}
        }
    }
}

fn status(status: &mut Value) {
    let is_earlier = status["router"]["protocol"]["max"] == PROTOCOL;
    let Some(status) = status.as_object_mut().filter(|_| is_earlier) else {
        return;
    };
    let Some(router) = status.get_mut("router") else {
        return;
    };
    uid(router);
    if let Some(counts) = router.get_mut("connections").and_then(Value::as_object_mut) {
        counts.extend(
            counts
                .get("held")
                .map(|held| ("reconnecting".to_owned(), held.clone())),
        );
    }
    let name = router["name"].clone();
    let password = if router["encryption"] == true {
        "set"
    } else {
        "open"
    };
    for owner in items(status.get_mut("ipam").and_then(|ipam| ipam.get_mut("owners"))) {
        let is_own = owner.get("peer").is_some_and(|peer| peer["name"] == name);
        owner.insert("own".to_owned(), is_own.into());
    }
    // Its reasons are sentences, which would all become one unknown reason with the last count.
    let drops = status
        .get("drops")
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    let drops = drops.filter_map(|(_reason, count)| count.as_u64());
    let drops = drops.fold(0, u64::saturating_add);
    let security = json!({
        "network": "weave", "password": password, "weak_password": false, "banned": [], "disputes": [],
    });
    // It reports no problems, which must not read as "ok".
    let problem = json!({
        "kind": ProblemKind::Unknown,
        "subject": "weaved",
        "message": "release 0.1.0 still runs; restart all hosts together, as docs/older-releases.md describes",
    });
    let added = [
        (
            "drops",
            if drops == 0 {
                json!({})
            } else {
                json!({ "Unknown": drops })
            },
        ),
        ("security", security),
        ("problems", json!([problem])),
    ];
    status.extend(added.map(|(name, value)| (name.to_owned(), value)));
}

fn connections(connections: &mut Value) {
    let states = items(Some(connections)).filter_map(|connection| connection.get_mut("state"));
    for state in states.filter(|state| **state == "held") {
        *state = "reconnecting".into();
    }
}

fn peers(peers: &mut Value) {
    peers.as_array_mut().into_iter().flatten().for_each(uid);
}

fn uid(peer: &mut Value) {
    number_to_text(peer.get_mut("uid"), |uid| format!("{uid:016x}"));
}

fn flows(flows: &mut Value) {
    for flow in items(Some(flows)) {
        actions(flow.get_mut("actions"));
    }
}

fn actions(list: Option<&mut Value>) {
    for action in items(list) {
        number_to_text(action.get_mut("cookie"), |cookie| format!("{cookie:#x}"));
        actions(action.get_mut("greater"));
        actions(action.get_mut("less_equal"));
    }
}

fn number_to_text(value: Option<&mut Value>, text: fn(u64) -> String) {
    if let Some(value) = value
        && let Some(number) = value.as_u64()
    {
        *value = text(number).into();
    }
}

/// Returns the objects of an array
fn items(array: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    let items = array.and_then(Value::as_array_mut).into_iter().flatten();
    items.filter_map(Value::as_object_mut)
}
