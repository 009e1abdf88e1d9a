//! The JSON document of `weave report`.

use api::{Datapath, DnsStatus, IpamStatus, Peer, Report};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::status::{Connections, rooted, state, upstream};

/// Returns the report with the keys of Weave Net; `proxy` are the addresses of weave-docker
pub fn report(report: &Report, proxy: &[String], now: Timestamp) -> Value {
    let status = &report.status;
    let has_docker = !proxy.is_empty();
    let sections = [
        ("Ready", Some(json!(report.ready))),
        ("Version", Some(json!(status.version))),
        (
            "VersionCheck",
            Some(json!({ "Enabled": false, "Success": false, "NewVersion": "" })),
        ),
        ("Router", Some(router(report, now))),
        ("IPAM", status.ipam.as_ref().map(ipam)),
        ("DNS", status.dns.as_ref().map(|status| dns(status, report))),
        ("Proxy", has_docker.then(|| json!({ "Addresses": proxy }))),
        ("Plugin", has_docker.then(|| json!({ "DriverName": "weave" }))),
    ];
    let present = sections
        .into_iter()
        .filter_map(|(name, section)| Some((name.to_owned(), section?)));
    Value::Object(present.collect())
}

/// Returns a list as Go writes it: null if it is empty
fn list(items: impl IntoIterator<Item = Value>) -> Value {
    let items: Vec<Value> = items.into_iter().collect();
    if items.is_empty() {
        Value::Null
    } else {
        items.into()
    }
}

fn router(report: &Report, now: Timestamp) -> Value {
    let router = &report.status.router;
    let texts = Connections {
        connections: &report.connections,
        port: router.port,
        now,
    };
    let connections = report.connections.iter().map(|connection| {
        let mut attributes = connection
            .path
            .map(|path| json!({ "name": path.id(), "mtu": connection.mtu }));
        if let (Some(attributes), Some(true)) = (&mut attributes, connection.encrypted) {
            attributes["encrypted"] = true.into();
        }
        json!({
            "Address": texts.address(connection), "Outbound": connection.outbound,
            "State": state(connection.state), "Info": texts.info(connection), "Attrs": attributes,
        })
    });
    let unicast = report.unicast_routes.iter();
    let unicast = unicast.map(|route| json!({ "Dest": route.destination.name, "Via": route.via.name }));
    let broadcast = report.broadcast_routes.iter().map(|route| {
        json!({ "Source": route.source.name, "Via": list(route.via.iter().map(|via| json!(via.name))) })
    });
    let macs = report.macs.iter().map(|entry| {
        let age = i64::try_from(entry.seen_ms_ago.unwrap_or_default()).unwrap_or_default();
        let seen = now.checked_sub(SignedDuration::from_millis(age)).unwrap_or(now);
        json!({
            "Mac": entry.mac, "Name": entry.peer.name, "NickName": entry.peer.nickname, "LastSeen": seen.to_string(),
        })
    });
    let (interface, statistics) = match &report.status.datapath {
        Datapath::Fastdp { name, stats, .. } => {
            (format!("{name} (via ODP)"), json!({ "FlowMisses": stats.missed }))
        }
        Datapath::Bridge { name, .. } => (name.to_string(), Value::Null),
    };
    json!({
        "Protocol": "weave", "ProtocolMinVersion": router.protocol.min, "ProtocolMaxVersion": router.protocol.max,
        "Encryption": router.encryption, "PeerDiscovery": router.peer_discovery,
        "Name": router.name, "NickName": router.nickname, "Port": router.port,
        "Peers": list(report.peers.iter().map(peer)),
        "UnicastRoutes": list(unicast), "BroadcastRoutes": list(broadcast),
        "Connections": list(connections), "TerminationCount": router.terminations,
        "Targets": list(report.targets.iter().map(|target| json!(target))),
        "TrustedSubnets": router.trusted_subnets,
        "Interface": interface, "CaptureStats": statistics, "MACs": list(macs),
    })
}

fn peer(peer: &Peer) -> Value {
    let connections = peer.connections.iter().map(|connection| {
        json!({
            "Name": connection.peer.name, "NickName": connection.peer.nickname, "Address": connection.address,
            "Outbound": connection.outbound, "Established": connection.established,
        })
    });
    json!({
        "Name": peer.name, "NickName": peer.nickname, "UID": peer.uid.0, "ShortID": peer.short_id.map(model::ShortId::value),
        "Version": peer.version, "Connections": list(connections),
    })
}

fn ipam(status: &IpamStatus) -> Value {
    let entries = status.owners.iter().map(|owner| {
        json!({
            "Size": owner.addresses, "Peer": owner.peer.name, "Nickname": owner.peer.nickname,
            "IsKnownPeer": owner.reachable,
        })
    });
    let (mut claims, mut allocations) = (Vec::new(), Vec::new());
    for pending in &status.pending {
        match pending.wanted {
            api::AddressSpec::Address(address) => {
                claims.push(json!({ "Ident": pending.container, "CIDR": address }))
            }
            api::AddressSpec::Subnet(subnet) => {
                allocations.push(json!(format!("{} {subnet}", pending.container)))
            }
            api::AddressSpec::DefaultSubnet => {
                allocations.push(json!(format!("{} {}", pending.container, status.default_subnet)));
            }
        }
    }
    let paxos = status
        .consensus
        .map(|it| json!({ "KnownNodes": it.known, "Quorum": it.quorum }));
    json!({
        "Paxos": paxos, "Range": status.range, "RangeNumIPs": status.range.size(), "ActiveIPs": status.active,
        "DefaultSubnet": status.default_subnet, "Entries": list(entries),
        "PendingClaims": list(claims), "PendingAllocates": list(allocations),
    })
}

fn dns(status: &DnsStatus, report: &Report) -> Value {
    let domain = rooted(&status.domain);
    let names = api::without_default_hostnames(&report.names);
    let entries = names.iter().map(|entry| {
        json!({
            "Hostname": format!("{}.{domain}", entry.name), "Origin": entry.peer.name,
            "ContainerID": entry.container, "Address": entry.address, "Version": 0, "Tombstone": 0,
        })
    });
    let address = status.for_containers.map(|address| format!("{address}:53"));
    json!({
        "Domain": domain, "Upstream": list(upstream(status).into_iter().map(Value::from)),
        "Address": address.or_else(|| status.listening.first().cloned()), "TTL": status.ttl, "Entries": list(entries),
    })
}
