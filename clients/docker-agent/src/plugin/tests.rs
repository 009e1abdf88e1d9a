//! Tests of the driver with a mock of weaved.

use std::sync::Arc;
use std::time::Duration;

use api::DockerHost;
use docker::plugin::Call;
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};
use tokio::net::UnixListener;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Driver;
use crate::body::read_all;
use crate::dockerd::Dockerd;
use crate::endpoint_cache::EndpointCache;
use crate::testing::{in_time, mock_server};

struct Setup {
    directory: TempDir,
    driver: Driver,
}

impl Setup {
    fn new() -> Self {
        let directory = tempdir().unwrap();
        let driver = Driver::new(
            crate::weaved::client(&directory.path().join("weaved.sock")),
            Dockerd::new(DockerHost::Unix(directory.path().join("docker.sock"))),
            Arc::new(EndpointCache::default()),
            Arc::default(),
            crate::start_plan::DriverSettings {
                multicast: true,
                rewrite_hosts: true,
                as_weave_net: false,
            },
            TaskTracker::new(),
            CancellationToken::new(),
        );
        Self { directory, driver }
    }

    async fn call(&self, call: Call, body: Value) -> Value {
        let response = self.driver.answer(call, body.to_string().as_bytes()).await;
        let body = read_all(response.into_body(), 1 << 20).await.unwrap();
        serde_json::from_slice(&body).unwrap()
    }

    async fn delete_endpoint(&self, id: &str) -> Value {
        let body = json!({"NetworkID": "n1", "EndpointID": id});
        self.call(Call::DeleteEndpoint, body).await
    }

    /// Starts a mock of weaved; returns the requests it receives
    fn weaved(&self) -> mpsc::UnboundedReceiver<(String, Value)> {
        mock_server(&self.directory.path().join("weaved.sock"), answer)
    }
}

fn answer(path: &str) -> Value {
    match path {
        "/v1/endpoints/create" => json!({
            "container": "key:1", "interface": "vc1", "mac": "02:00:00:00:00:01",
            "addresses": ["10.32.0.1/12", "10.2.1.1/24"], "mtu": 1376
        }),
        "/v1/endpoints/join" => json!({
            "container": "key:1", "interface": "ethwe0", "mac": "02:00:00:00:00:01", "addresses": []
        }),
        "/v1/ipam/reserve" => json!("10.32.5.129/25"),
        "/v1/networks/create" => json!({"name": "prod"}),
        _no_answer => Value::Null,
    }
}

/// Returns the body of the next request to weaved, which must have this path
async fn next_request(requests: &mut mpsc::UnboundedReceiver<(String, Value)>, path: &str) -> Value {
    let (requested, body) = in_time(path, requests.recv()).await.unwrap();
    assert_eq!(requested, path);
    body
}

fn endpoint(options: Value) -> Value {
    json!({"NetworkID": "n1", "EndpointID": "e1", "Interface": {}, "Options": options})
}

#[tokio::test]
async fn creates_and_removes_interface() {
    let setup = Setup::new();
    let mut requests = setup.weaved();
    let options = json!({
        "works.weave.container": "key:1",
        "works.weave.addresses": "net:default 10.2.1.1/24",
        "works.weave.name": "c1.weave.local",
    });
    let made = setup.call(Call::CreateEndpoint, endpoint(options)).await;
    let expected = json!({"Address": "10.32.0.1/12", "MacAddress": "02:00:00:00:00:01"});
    assert_eq!(made["Interface"], expected);
    let request = next_request(&mut requests, "/v1/endpoints/create").await;
    assert_eq!(request["addresses"], json!(["net:default", "10.2.1.1/24"]));
    assert_eq!(request["name"], "c1.weave.local");

    let netns = setup.directory.path().join("netns");
    let join = json!({"NetworkID": "n1", "EndpointID": "e1", "SandboxKey": netns});
    let joined = setup.call(Call::Join, join).await;
    assert_eq!(joined["InterfaceName"]["SrcName"], "vc1");
    assert_eq!(joined["StaticRoutes"][0]["Destination"], "224.0.0.0/4");
    assert_eq!(joined["DisableGatewayService"], true);
    // The request follows after the namespace exists.
    std::fs::write(&netns, "").unwrap();
    next_request(&mut requests, "/v1/endpoints/join").await;

    for _ in 0..2 {
        assert_eq!(setup.delete_endpoint("e1").await, json!({}));
    }
    let request = next_request(&mut requests, "/v1/endpoints/delete").await;
    assert_eq!(request, json!({"container": "key:1"}));
    // The second time it is unknown, as one from before a restart of this program.
    let request = next_request(&mut requests, "/v1/endpoints/abandon").await;
    assert_eq!(request, json!({"container": "endpoint:e1"}));
}

#[tokio::test]
async fn repeats_a_missed_removal_before_the_next_allocation() {
    let setup = Setup::new();
    let release = json!({"PoolID": "weave/10.32.5.0/24", "Address": "10.32.5.7"});
    let refused = setup.call(Call::ReleaseAddress, release).await;
    assert!(
        refused["Error"].to_string().contains("weaved is unavailable"),
        "{refused}"
    );
    in_time("a recovery", setup.driver.cache.wait_for_recovery()).await;

    let mut requests = setup.weaved();
    setup
        .call(Call::RequestAddress, json!({"PoolID": "weave/10.32.5.0/24"}))
        .await;
    for expected in ["/v1/ipam/release", "/v1/ipam/reserve"] {
        assert_eq!(in_time(expected, requests.recv()).await.unwrap().0, expected);
    }
}

#[tokio::test]
async fn endpoint_info_waits_until_setup_is_complete() {
    let setup = Setup::new();
    let netns = setup.directory.path().join("netns");
    let call = json!({"NetworkID": "n1", "EndpointID": "e1", "SandboxKey": netns});
    let mut requests = setup.weaved();
    let options = json!({"works.weave.container": "key:1"});
    setup.call(Call::CreateEndpoint, endpoint(options)).await;
    setup.call(Call::Join, call.clone()).await;
    // Docker creates the namespace only after this reply.
    setup.call(Call::EndpointOperInfo, call.clone()).await;
    in_time("request", requests.recv()).await.unwrap();
    assert!(requests.try_recv().is_err(), "join request without a namespace");
    std::fs::write(&netns, "").unwrap();
    setup.call(Call::EndpointOperInfo, call).await;
    let (path, _request) = requests.try_recv().unwrap();
    assert_eq!(path, "/v1/endpoints/join", "complete before the reply");
}

#[tokio::test]
async fn requests_addresses_chosen_by_docker_and_omits_them_in_the_reply() {
    let setup = Setup::new();
    let mut requests = setup.weaved();
    let call = json!({
        "NetworkID": "n1", "EndpointID": "0123456789abcdef", "Options": null,
        "Interface": {"Address": "10.2.1.7/24", "MacAddress": "02:00:00:00:00:09"},
    });
    let made = setup.call(Call::CreateEndpoint, call).await;
    assert_eq!(made["Interface"], json!({}));
    let (_path, request) = in_time("request", requests.recv()).await.unwrap();
    assert_eq!(request["container"], "address:10.2.1.7");
    assert_eq!(request["addresses"], json!(["10.2.1.7/24"]));
}

#[tokio::test]
async fn reserves_and_releases_addresses_of_the_range() {
    let setup = Setup::new();
    let mut requests = setup.weaved();
    let wanted = json!({"Pool": "10.32.5.0/24", "SubPool": "10.32.5.128/25"});
    let pool = setup.call(Call::RequestPool, wanted).await;
    assert_eq!(pool["Pool"], "10.32.5.0/24");
    let with_pool = |more: Value| {
        let mut call = json!({"PoolID": pool["PoolID"], "Address": ""});
        call.as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        call
    };
    let gateway = json!({"Options": {"RequestAddressType": "com.docker.network.gateway"}});
    let reply = setup.call(Call::RequestAddress, with_pool(gateway)).await;
    assert_eq!(reply["Address"], "10.32.5.0/24", "not a container's address");
    let any = setup.call(Call::RequestAddress, with_pool(json!({}))).await;
    assert_eq!(any["Address"], "10.32.5.129/24");
    let request = next_request(&mut requests, "/v1/ipam/reserve").await;
    assert_eq!(request, json!({"address": "net:10.32.5.128/25"}));
    let outside = setup
        .call(Call::RequestAddress, with_pool(json!({"Address": "10.4.0.1"})))
        .await;
    assert!(
        outside["Error"].as_str().unwrap().contains("10.4.0.1"),
        "{outside}"
    );
    let given = json!({"PoolID": pool["PoolID"], "Address": "10.32.5.129"});
    assert_eq!(setup.call(Call::ReleaseAddress, given).await, json!({}));
    let request = next_request(&mut requests, "/v1/ipam/release").await;
    assert_eq!(request, json!({"container": "address:10.32.5.129"}));
}

/// Returns a network whose options the proxy has written for the network `prod`
fn with_options_of_prod(name: &str, subnet: &str) -> Value {
    let options = json!({"works.weave.network": "prod", "works.weave.called": "prod"});
    let ipam = json!({"Driver": "weave", "Options": options, "Config": [{"Subnet": subnet}]});
    json!({"Id": name, "Name": name, "Driver": "weave", "IPAM": ipam})
}

#[tokio::test]
async fn copy_of_a_network_with_its_subnet_is_refused_and_not_reported() {
    let setup = Setup::new();
    let mut requests = setup.weaved();
    let _docker = mock_server(&setup.directory.path().join("docker.sock"), |_path| {
        json!([
            with_options_of_prod("stage", "10.32.5.0/24"),
            with_options_of_prod("prod", "10.32.5.0/24"),
            with_options_of_prod("edited", "10.32.6.0/24"),
        ])
    });
    let driver = &setup.driver;
    let list = &driver.cache.network_list;
    list.report(&driver.docker, &driver.weaved).await.unwrap();
    let report = loop {
        let (path, request) = in_time("a report", requests.recv()).await.unwrap();
        if path == "/v1/networks/report" {
            break request;
        }
    };
    let reported = report["networks"].as_array().unwrap();
    let names = Vec::from_iter(reported.iter().map(|network| network["name"].as_str().unwrap()));
    assert_eq!(names, ["prod", "edited"]);

    for (network, is_refused) in [("stage", true), ("prod", false), ("edited", false)] {
        let call = json!({"NetworkID": network, "EndpointID": network, "Interface": {}});
        let reply = setup.call(Call::CreateEndpoint, call).await;
        match is_refused {
            true => assert!(reply["Err"].to_string().contains("copy of the network prod")),
            false => assert_eq!(reply["Err"], Value::Null, "{network}"),
        }
    }
}

#[tokio::test]
async fn unused_network_is_checked_before_another_one_takes_its_subnet() {
    let setup = Setup::new();
    let mut requests = setup.weaved();
    let _docker = mock_server(&setup.directory.path().join("docker.sock"), |_path| {
        let ipam = json!({"Driver": "weave", "Config": [{"Subnet": "10.32.5.0/24"}]});
        json!([{"Id": "n1", "Name": "prod", "Driver": "weave", "IPAM": ipam}])
    });
    let mut claimed = || {
        let sent = std::iter::from_fn(|| requests.try_recv().ok());
        let claims = sent.filter(|(path, _request)| path == "/v1/networks/create");
        Vec::from_iter(claims.map(|(_path, request)| request["network"]["name"].clone()))
    };
    for id in ["n1", "n2"] {
        let network = json!({"NetworkID": id, "IPv4Data": [{"Pool": "10.32.5.0/24"}]});
        assert_eq!(setup.call(Call::CreateNetwork, network).await, json!({}));
    }
    assert_eq!(claimed(), ["prod"]);
    let reply = setup.call(Call::CreateEndpoint, endpoint(json!({}))).await;
    assert_eq!(reply["Err"], Value::Null);
    assert!(claimed().is_empty(), "weaved would find the overlap now");
}

#[tokio::test]
async fn network_without_multicast_has_no_multicast_route() {
    let setup = Setup::new();
    let _questions = setup.weaved();
    let options = json!({"com.docker.network.generic": {"works.weave.multicast": "false"}});
    let network = json!({"NetworkID": "n1", "Options": options});
    assert_eq!(setup.call(Call::CreateNetwork, network).await, json!({}));
    setup.call(Call::CreateEndpoint, endpoint(json!({}))).await;
    let joined = setup
        .call(Call::Join, json!({"EndpointID": "e1", "SandboxKey": "/nowhere"}))
        .await;
    assert_eq!(joined["StaticRoutes"], Value::Null);
    assert_eq!(joined["DisableGatewayService"], false);
}

#[tokio::test]
async fn multicast_route_moves_to_the_next_interface() {
    let setup = Setup::new();
    let mut requests = setup.weaved();
    let netns = setup.directory.path().join("netns");
    for endpoint in ["e1", "e2"] {
        let options = json!({"works.weave.container": format!("key:{endpoint}")});
        let create = json!({"NetworkID": "n1", "EndpointID": endpoint, "Interface": {}, "Options": options});
        setup.call(Call::CreateEndpoint, create).await;
        let join = json!({"EndpointID": endpoint, "SandboxKey": netns});
        let joined = setup.call(Call::Join, join).await;
        let has_route = joined["StaticRoutes"] != Value::Null;
        assert_eq!(has_route, endpoint == "e1", "Docker refuses a second route");
    }
    setup.delete_endpoint("e1").await;
    let expected = json!({"container": "key:e2", "netns": netns, "multicast_route": true});
    loop {
        let (path, request) = in_time("request", requests.recv()).await.unwrap();
        if path == "/v1/endpoints/join" {
            assert_eq!(request, expected);
            break;
        }
    }
    setup.delete_endpoint("e2").await;
    next_request(&mut requests, "/v1/endpoints/delete").await;
}

#[tokio::test(start_paused = true)]
async fn reports_unavailable_weaved_in_time() {
    let setup = Setup::new();
    let reply = setup.call(Call::CreateEndpoint, endpoint(json!({}))).await;
    assert_eq!(
        reply["Err"],
        "weaved is unavailable: it does not run on this host; start it with `weavectl launch`, then try again"
    );
    // The listener accepts the request but does not reply.
    let _listener = UnixListener::bind(setup.directory.path().join("weaved.sock")).unwrap();
    let started = tokio::time::Instant::now();
    let reply = setup.call(Call::CreateEndpoint, endpoint(json!({}))).await;
    assert!(
        reply["Err"].as_str().unwrap().contains("did not respond"),
        "{reply}"
    );
    assert!(started.elapsed() < Duration::from_secs(36));
}

#[tokio::test]
async fn replies_to_any_call() {
    let setup = Setup::new();
    for call in Call::ALL {
        for body in ["", "{}", "null", "[]", "nonsense", r#"{"Options":7}"#, "\u{0}"] {
            let response = setup.driver.answer(*call, body.as_bytes()).await;
            assert!(response.status().is_success(), "{call:?} with {body:?}");
        }
    }
    let invalid = json!({"works.weave.addresses": "10.2"});
    let reply = setup.call(Call::CreateEndpoint, endpoint(invalid)).await;
    assert!(reply["Err"].as_str().unwrap().contains("10.2"), "{reply}");
}
