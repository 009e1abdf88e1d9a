//! `weavectl why`.

use std::fmt::{self, Display};

use api::{
    Echo, PortState, Sighting, StationTable, TraceAction, TraceCauseKind, TraceDecision, TraceHost,
    TraceStation,
};

use super::Table;
use super::units::{bytes, duration, millis};
use crate::exit::clean;

/// Prints the result and its causes
pub(crate) struct TraceResult<'a>(pub(crate) &'a api::Trace);

impl Display for TraceResult<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(trace) = self;
        let has = |kind| trace.causes.iter().any(|cause| cause.kind == kind);
        let result = match (trace.delivered, &trace.probe.echo) {
            (Some(true), _) if has(TraceCauseKind::Loss) => {
                "delivered, but other packets are lost".to_owned()
            }
            (Some(false), _) if has(TraceCauseKind::EchoIgnored) => "reachable, with a problem".to_owned(),
            (Some(true), Echo::Answered { rtt_us }) => format!("delivered in {}", millis(*rtt_us)),
            (Some(true), Echo::Unanswered | Echo::NotSent { .. }) => "delivered".to_owned(),
            (Some(false), Echo::Answered { .. }) => "reachable, with a problem".to_owned(),
            (Some(false), Echo::Unanswered | Echo::NotSent { .. }) => "not delivered".to_owned(),
            (None, _) => "cannot tell: the probe was not sent".to_owned(),
        };
        writeln!(f, "{} -> {}: {result}", trace.from, trace.to)?;
        for cause in &trace.causes {
            writeln!(f, "  {}: {}", cause.peer.nickname, clean(&cause.message))?;
        }
        Ok(())
    }
}

/// Prints the way of the probe, and the decision of each host
pub(crate) struct TraceDetails<'a>(pub(crate) &'a api::Trace);

impl Display for TraceDetails<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(trace) = self;
        let mut table = Table::new([
            "HOST",
            "NEXT",
            "PATH",
            "MTU",
            "RTT",
            "REPLY AFTER",
            "PROBE PASSED",
        ]);
        for host in &trace.hosts {
            table.row(cells(host));
        }
        write!(f, "\n{table}")?;
        if let Some(next) = trace.hosts.first().and_then(|host| host.next.as_ref()) {
            match next.cause {
                Some(cause) => writeln!(f, "\nRoute: relayed by {}: {cause}", next.peer.nickname)?,
                None if next.on_demand => writeln!(f, "\nRoute: direct on demand")?,
                None if next.peer == trace.to.peer => writeln!(f, "\nRoute: direct")?,
                None => {}
            }
        }
        if let Some(verdict) = &trace.policy {
            write!(f, "\n{}", super::Verdict(verdict))?;
        }
        decisions(f, &trace.hosts)?;
        let echo = |name, echo: &Option<Echo>| echo.as_ref().map(|echo| format!("{name} {}", outcome(echo)));
        let port = trace.probe.tcp.map(|state| {
            let state = match state {
                PortState::Open => "open",
                PortState::Closed => "closed",
                PortState::Filtered => "without response",
            };
            format!("TCP port {} {state}", trace.tcp_port.unwrap_or_default())
        });
        let checks = [
            Some(format!("echo {}", outcome(&trace.probe.echo))),
            echo("echo of the full MTU", &trace.probe.large_echo),
            echo("echo without ARP", &trace.probe.direct_echo),
            port,
        ];
        let checks: Vec<String> = checks.into_iter().flatten().collect();
        writeln!(f, "\nProbe: {}", checks.join(", "))
    }
}

fn cells(host: &TraceHost) -> [String; 7] {
    let next = host.next.as_ref();
    let passed = match &host.error {
        Some(error) => clean(error),
        None => passed(&host.sightings),
    };
    [
        host.peer.nickname.to_string(),
        next.map(|next| next.peer.nickname.to_string())
            .unwrap_or_default(),
        match next.map(|next| next.path) {
            None => String::new(),
            Some(None) => "none".to_owned(),
            Some(Some(path)) => path.to_string(),
        },
        next.and_then(|next| Some(next.mtu?.to_string()))
            .unwrap_or_default(),
        next.and_then(|next| Some(millis(next.rtt_us?)))
            .unwrap_or_default(),
        host.sightings
            .iter()
            .find(|seen| seen.reply)
            .map(|seen| millis(seen.after_us))
            .unwrap_or_default(),
        passed,
    ]
}

fn decisions(f: &mut fmt::Formatter<'_>, hosts: &[TraceHost]) -> fmt::Result {
    if hosts.iter().all(|host| host.decision.is_none()) {
        return Ok(());
    }
    let mut table = Table::new(["HOST", "INPUT", "RECEIVER LEARNED", "KERNEL FLOW", "DECISION"]);
    for host in hosts {
        let Some(decision) = &host.decision else { continue };
        table.row([
            host.peer.nickname.to_string(),
            decision.in_port.as_deref().map(clean).unwrap_or_default(),
            decision.station.as_ref().map(station).unwrap_or_default(),
            flow(decision),
            action(&decision.action, host),
        ]);
    }
    write!(f, "\n{table}")
}

fn station(station: &TraceStation) -> String {
    let table = match station.table {
        StationTable::Datapath => "weaved",
        StationTable::Bridge => "the bridge",
        StationTable::Sleeve => "the sleeve",
    };
    let age = station
        .seen_ms_ago
        .map(|ms| format!(", {} ago", duration(ms / 1000)));
    format!(
        "on {} by {table}{}",
        station.peer.nickname,
        age.unwrap_or_default()
    )
}

fn flow(decision: &TraceDecision) -> String {
    let Some(flow) = &decision.flow else {
        return String::new();
    };
    let note = match (decision.flow_differs, flow.dst.or(flow.src)) {
        (true, _) => " (other actions)",
        (false, None) => " (whole tunnel)",
        (false, Some(_)) => "",
    };
    format!(
        "{}, {}{note}",
        super::units::counted(flow.packets, "packet"),
        bytes(flow.bytes)
    )
}

fn action(action: &TraceAction, host: &TraceHost) -> String {
    match action {
        TraceAction::Deliver { port, .. } => format!("deliver to {}", clean(port)),
        TraceAction::Forward { hop } => {
            let next = host.next.as_ref().filter(|next| next.peer.name == hop.peer.name);
            let reason = next.and_then(|next| Some(format!(" ({})", clean(next.reason.as_deref()?))));
            format!(
                "forward to {} by {}{}",
                hop.peer.nickname,
                hop.path,
                reason.unwrap_or_default()
            )
        }
        TraceAction::Flood { .. } => "flood".to_owned(),
        TraceAction::Drop { reason } => format!("drop ({reason})"),
    }
}

/// Returns text such as `vethwe1 > vxlan-6784`, without the way of the reply
fn passed(sightings: &[Sighting]) -> String {
    let mut devices: Vec<String> = Vec::new();
    for seen in sightings.iter().filter(|seen| !seen.reply) {
        let device = clean(&seen.device);
        if !devices.contains(&device) {
            devices.push(device);
        }
    }
    devices.join(" > ")
}

fn outcome(echo: &Echo) -> String {
    match echo {
        Echo::Answered { rtt_us } => format!("answered in {}", millis(*rtt_us)),
        Echo::Unanswered => "not answered".to_owned(),
        Echo::NotSent { error } => format!("not sent ({})", clean(error)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prints_causes_before_the_way() {
        let peer = |n: u8| json!({ "name": format!("7a:00:00:00:00:0{n}"), "nickname": format!("h{n}") });
        let end = |n: u8| {
            json!({
                "peer": peer(n), "container": format!("c{n}"), "address": format!("10.32.0.{n}"),
                "mac": format!("02:00:00:00:00:0{n}"),
            })
        };
        let trace: api::Trace = serde_json::from_value(json!({
            "from": end(1),
            "to": end(2),
            "hosts": [
                {
                    "peer": peer(1),
                    "next": { "peer": peer(2), "path": "fastdp", "mtu": 1450, "rtt_us": 300 },
                    "decision": {
                        "in_port": "vethwe1",
                        "station": { "peer": peer(2), "table": "datapath", "seen_ms_ago": 3400 },
                        "action": { "kind": "forward", "hop": { "peer": peer(2), "path": "fastdp", "vni": 8193 } },
                        "flow": {
                            "ufid": "1", "in_port": "vethwe1", "dst": "02:00:00:00:00:02", "actions": [],
                            "packets": 3, "bytes": 138,
                        },
                    },
                    "sightings": [
                        { "device": "vethwe1", "sent": false, "reply": false },
                        { "device": "vxlan-6784", "sent": true, "reply": false },
                        { "device": "vxlan-6784", "sent": false, "reply": true, "after_us": 250 },
                    ],
                },
                { "peer": peer(2), "error": "did not answer" },
            ],
            "probe": { "echo": { "result": "unanswered" }, "direct_echo": { "result": "unanswered" }, "tcp": "filtered" },
            "delivered": false,
            "tcp_port": 80,
            "causes": [{ "kind": "host_silent", "peer": peer(2), "message": "did not answer" }],
        }))
        .unwrap();
        assert_eq!(
            format!("{}{}", TraceResult(&trace), TraceDetails(&trace)),
            "\
c1 (10.32.0.1, h1) -> c2 (10.32.0.2, h2): not delivered
  h2: did not answer

HOST  NEXT  PATH    MTU   RTT      REPLY AFTER  PROBE PASSED
h1    h2    fastdp  1450  0.30 ms  0.25 ms      vethwe1 > vxlan-6784
h2    -     -       -     -        -            did not answer

Route: direct

HOST  INPUT    RECEIVER LEARNED         KERNEL FLOW      DECISION
h1    vethwe1  on h2 by weaved, 3s ago  3 packets, 138B  forward to h2 by fastdp

Probe: echo not answered, echo without ARP not answered, TCP port 80 without response
"
        );
    }
}
