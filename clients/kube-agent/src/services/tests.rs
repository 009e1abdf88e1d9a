use serde_json::{Value, json};

use super::*;

#[test]
fn each_address_of_a_service_leads_to_its_port() {
    let services = [
        service(
            "web",
            &json!({
                "clusterIP": "10.96.0.1", "externalIPs": ["192.0.2.1"],
                "ports": [{"name": "http", "port": 80, "nodePort": 30080},
                          {"name": "quic", "port": 80, "protocol": "UDP"}],
            }),
        ),
        service(
            "db",
            &json!({"clusterIP": "10.96.0.2", "externalIPs": ["192.0.2.1"], "ports": [{"port": 5432}]}),
        ),
    ];
    for (address, protocol, port, is_node, expected) in [
        ("10.96.0.1", "TCP", 80, false, Some("web http")),
        ("10.96.0.1", "UDP", 80, false, Some("web quic")),
        ("10.96.0.1", "TCP", 81, false, Some("web without the port")),
        ("192.0.2.1", "TCP", 5432, false, Some("db ")),
        ("192.0.2.1", "TCP", 22, true, None),
        ("192.0.2.7", "TCP", 80, false, Some("web http")),
        ("192.0.2.9", "TCP", 30080, true, Some("web http")),
        ("192.0.2.9", "TCP", 30080, false, None),
        ("10.32.0.1", "TCP", 80, false, None),
    ] {
        let destination = Destination {
            address: address.parse().unwrap(),
            protocol: protocol.to_owned(),
            port,
        };
        let found = destination.select(&services, is_node).map(|(service, port)| {
            let port = port.map_or("without the port", |port| {
                port.name.as_deref().unwrap_or_default()
            });
            format!("{} {port}", service.name_any())
        });
        assert_eq!(found.as_deref(), expected, "{destination:?}");
    }
}

#[test]
fn backends_are_the_ready_endpoints_with_the_port_of_their_slice() {
    let slices = json!([
        {"addressType": "IPv4", "ports": [{"name": "other", "port": 1}, {"name": "http", "port": 8080}], "endpoints": [
            {"addresses": ["10.32.0.1"], "conditions": {"ready": true}},
            {"addresses": ["10.32.0.2"], "conditions": {"ready": false}},
        ]},
        {"addressType": "IPv4", "ports": [{"name": "http", "port": 81}], "endpoints": [{"addresses": ["10.32.0.3"]}]},
        {"addressType": "IPv6", "ports": [{"name": "http", "port": 80}], "endpoints": [{"addresses": ["fd00::1"]}]},
        {"addressType": "IPv4", "ports": null, "endpoints": null},
    ]);
    let slices: Vec<EndpointSlice> = serde_json::from_value(slices).unwrap();
    let port = serde_json::from_value(json!({"name": "http", "port": 80})).unwrap();
    let found = Found {
        name: "shop/web".to_owned(),
        backends: backends(&port, &slices, [10, 96, 0, 1].into()),
    };
    assert_eq!(
        json!(found),
        json!({"name": "shop/web", "backends": [["10.32.0.1", 8080], ["10.32.0.3", 81]]})
    );
}

#[test]
fn errors_name_their_cure() {
    for (code, cure) in [(403, "ClusterRole weave-net"), (503, "try again")] {
        let status = serde_json::from_value(json!({"status": "Failure", "code": code})).unwrap();
        let text = with_cure(&kube::Error::Api(status), "services").to_string();
        assert!(text.contains(cure), "{text}");
    }
}

/// Returns a Service behind the load balancer 192.0.2.7
fn service(name: &str, spec: &Value) -> Service {
    let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.7"}]}});
    serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec, "status": status})).unwrap()
}
