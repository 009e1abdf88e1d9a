use super::*;

#[test]
fn prints_peers_with_connections() {
    let peers: Vec<Peer> = serde_json::from_value(serde_json::json!([
        {
            "name": "ce:31:e0:06:45:1a", "nickname": "host1", "uid": "0000000000000001", "short_id": "1", "version": 3,
            "connections": [
                {
                    "peer": { "name": "ea:2d:b2:e6:e4:f5", "nickname": "host2" },
                    "address": "192.168.48.12:56069", "outbound": false, "established": true,
                },
                {
                    "peer": { "name": "ea:2d:b2:e6:e4:f6", "nickname": "host3" },
                    "address": "192.168.48.13:6783", "outbound": true, "established": false,
                },
            ],
        },
        { "name": "ea:2d:b2:e6:e4:f5", "nickname": "host2", "uid": "0000000000000002", "version": 1, "connections": [] },
    ]))
    .unwrap();
    assert_eq!(
        Peers(&peers).to_string(),
        "\
ce:31:e0:06:45:1a(host1)
   <- 192.168.48.12:56069   ea:2d:b2:e6:e4:f5(host2)              established
   -> 192.168.48.13:6783    ea:2d:b2:e6:e4:f6(host3)              pending
ea:2d:b2:e6:e4:f5(host2)
"
    );
}

#[test]
fn prints_owners_of_addresses() {
    let peer =
        |n: u8| serde_json::json!({ "name": format!("02:00:00:00:00:0{n}"), "nickname": format!("host{n}") });
    let status = serde_json::from_value(serde_json::json!({
        "state": "ready", "range": "10.2.0.0/16", "default_subnet": "10.2.0.0/16", "active": 1,
        "owners": [
            { "peer": peer(2), "addresses": 8192, "reachable": true, "own": true },
            { "peer": peer(1), "addresses": 24576, "reachable": false },
            { "peer": peer(3), "addresses": 32768, "reachable": true },
        ],
    }));
    assert_eq!(
        Ipam(&status.unwrap()).to_string(),
        "\
02:00:00:00:00:02(host2)                  8192 IPs (12.5% of total) (1 active)
02:00:00:00:00:01(host1)                 24576 IPs (37.5% of total) - unreachable!
02:00:00:00:00:03(host3)                 32768 IPs (50.0% of total)\x20
"
    );
}

#[test]
fn prints_connections_in_each_state() {
    let peer = serde_json::json!({ "name": "00:00:00:00:00:02", "nickname": "host2" });
    let connections: Vec<Connection> = serde_json::from_value(serde_json::json!([
        { "outbound": false, "address": "192.0.2.2:59999", "state": "established", "peer": peer, "path": "fastdp",
          "mtu": 1450 },
        { "outbound": true, "address": "192.0.2.2", "state": "established", "peer": peer, "path": "sleeve",
          "mtu": 1414, "encrypted": true },
        { "outbound": true, "address": "192.0.2.2:7000", "state": "pending", "peer": peer, "encrypted": false },
        { "outbound": true, "address": "192.0.2.3", "state": "connecting" },
        { "outbound": true, "address": "192.0.2.4", "state": "retrying", "error": "no\nroute", "retry_in_ms": 1500 },
        { "outbound": true, "address": "192.0.2.1", "state": "failed", "error": "this host" },
    ]))
    .unwrap();
    let text = Connections {
        connections: &connections,
        port: 6783,
        now: Timestamp::UNIX_EPOCH,
    };
    assert_eq!(
        text.to_string().lines().collect::<Vec<_>>(),
        [
            "<- 192.0.2.2:59999       established fastdp 00:00:00:00:00:02(host2) mtu=1450",
            "-> 192.0.2.2:6783        established encrypted   sleeve 00:00:00:00:00:02(host2) encrypted=truemtu=1414",
            "-> 192.0.2.2:7000        pending     unencrypted none   00:00:00:00:00:02(host2) ",
            "-> 192.0.2.3:6783        connecting   ",
            "-> 192.0.2.4:6783        failed      no route, retry: 1970-01-01 00:00:01.5 +0000 UTC ",
            "-> 192.0.2.1:6783        failed      this host, retry: never ",
        ]
    );
}

#[test]
fn prints_names_in_columns() {
    let entry = |name: &str, container: &str| {
        let peer = serde_json::json!({ "name": "00:00:00:00:00:02", "nickname": "host2" });
        serde_json::json!({ "name": name, "address": "10.32.0.1", "container": container, "peer": peer })
    };
    let names = serde_json::json!([
        entry("one", "abc123"),
        entry("0123456789ab", "0123456789abcdef"),
        entry("Two", "0123456789abcdef")
    ]);
    assert_eq!(
        Names(&serde_json::from_value::<Vec<_>>(names).unwrap()).to_string(),
        "\
one          10.32.0.1             abc123 00:00:00:00:00:02
Two          10.32.0.1       0123456789ab 00:00:00:00:00:02
"
    );
}
