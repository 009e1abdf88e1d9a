use hyper::header::CONTENT_LENGTH;
use serde_json::Value;

use super::setup::{Peer, Setup};

/// Reads a body with the length in its headers
async fn body(peer: &mut Peer, head: &str) -> Value {
    let field = format!("{}: ", CONTENT_LENGTH.as_str());
    let length = head.to_lowercase().lines().find_map(|line| {
        line.strip_prefix(&field)
            .map(|length| length.parse::<usize>().unwrap())
    });
    serde_json::from_slice(&peer.read(length.unwrap()).await).unwrap()
}

async fn answer(peer: &mut Peer, status: &str, body: &str) {
    let length = body.len();
    let head =
        format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n");
    peer.write(head + body).await;
}

async fn create(setup: &Setup, request: &str) -> Peer {
    let mut client = setup.client().await;
    let path = "/v1.41/containers/create?name=c";
    client.post(path, request.len(), request).await;
    client
}

#[tokio::test]
async fn connects_container_before_the_response() {
    let setup = Setup::new().await;
    let mut client = create(&setup, r#"{"Image":"i","Env":["WEAVE_CIDR=10.2.1.1/24"]}"#).await;
    let mut docker = setup.docker().await;
    docker.head().await;
    docker.read(2).await;
    let created = "{\"Id\":\"c1\",\"Warnings\":[]}\n";
    answer(&mut docker, "201 Created", created).await;
    let mut connecting = setup.docker().await;
    let head = connecting.expect_head("POST /networks/weave/connect ").await;
    let request = body(&mut connecting, &head).await;
    assert_eq!(request["Container"], "c1");
    let options = &request["EndpointConfig"]["DriverOpts"];
    assert_eq!(options["works.weave.addresses"], "10.2.1.1/24");
    assert_eq!(options["works.weave.container"], "c1");
    answer(&mut connecting, "200 OK", "").await;
    client.expect_head("HTTP/1.1 201 Created\r\n").await;
    client.expect(created).await;
}

#[tokio::test]
async fn reconnects_container_that_its_creation_connected() {
    let setup = Setup::new().await;
    let mut client = create(&setup, r#"{"Image":"i","HostConfig":{"NetworkMode":"none"}}"#).await;
    let mut docker = setup.docker().await;
    let head = docker.head().await;
    let request = body(&mut docker, &head).await;
    assert_eq!(request["HostConfig"]["NetworkMode"], "weave");
    let created = "{\"Id\":\"c1\"}";
    answer(&mut docker, "201 Created", created).await;
    for path in ["disconnect", "connect"] {
        let mut connecting = setup.docker().await;
        let head = connecting
            .expect_head(&format!("POST /networks/weave/{path} "))
            .await;
        let request = body(&mut connecting, &head).await;
        assert_eq!(request["Container"], "c1");
        if path == "connect" {
            let options = &request["EndpointConfig"]["DriverOpts"];
            assert_eq!(options["works.weave.container"], "c1");
        }
        answer(&mut connecting, "200 OK", "").await;
    }
    client.expect_head("HTTP/1.1 201 Created\r\n").await;
    client.expect(created).await;
}

#[tokio::test]
async fn removes_container_that_cannot_be_connected() {
    let setup = Setup::new().await;
    let mut client = create(&setup, r#"{"Image":"i"}"#).await;
    let mut docker = setup.docker().await;
    docker.head().await;
    answer(&mut docker, "201 Created", "{\"Id\":\"c1\"}").await;
    let mut connecting = setup.docker().await;
    connecting.head().await;
    let refusal = "{\"message\":\"because\"}";
    answer(&mut connecting, "500 Internal Server Error", refusal).await;
    let mut removing = setup.docker().await;
    removing.expect_head("DELETE /containers/c1?force=1&v=1 ").await;
    removing.write("HTTP/1.1 204 No Content\r\n\r\n").await;
    let head = client.expect_head("HTTP/1.1 500 ").await;
    let error = body(&mut client, &head).await;
    assert_eq!(
        error["message"],
        "cannot connect the container to the network: because"
    );
}

#[tokio::test]
async fn forwards_invalid_and_unrelated_requests_unchanged() {
    let setup = Setup::new().await;
    for request in [
        r#"{"Image":"i","HostConfig":{"NetworkMode":"host"}}"#,
        "no JSON",
        "{}",
    ] {
        let mut client = create(&setup, request).await;
        let mut docker = setup.docker().await;
        docker.head().await;
        if request != "{}" {
            docker.expect(request).await;
        }
        let answered = "HTTP/1.1 400 Bad Request\r\nContent-Length: 3\r\n\r\nbad";
        docker.write(answered).await;
        client.expect(answered).await;
    }
}

#[tokio::test]
async fn refuses_invalid_address_without_a_request_to_docker() {
    let setup = Setup::new().await;
    let mut client = create(&setup, r#"{"Env":["WEAVE_CIDR=10.2.1.1/24 10.2"]}"#).await;
    let head = client.expect_head("HTTP/1.1 400 ").await;
    let error = body(&mut client, &head).await;
    assert!(error["message"].as_str().unwrap().contains("\"10.2\""), "{error}");
}

#[tokio::test]
async fn refuses_too_large_request() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    client.post("/containers/create", (16 << 20) + 1, "").await;
    client.expect_head("HTTP/1.1 413 ").await;
}

#[tokio::test]
async fn inspection_shows_address_on_the_network() {
    let setup = Setup::new().await;
    let (mut client, mut docker) = setup.request("GET /containers/c1/json").await;
    let inspected = r#"{"NetworkSettings":{"IPAddress":"172.17.0.2","IPPrefixLen":16,"MacAddress":"a","Networks":{"weave":{"IPAddress":"10.32.0.1","IPPrefixLen":12,"MacAddress":"b"}}}}"#;
    answer(&mut docker, "200 OK", inspected).await;
    let head = client.head().await;
    let shown = body(&mut client, &head).await;
    assert_eq!(shown["NetworkSettings"]["IPAddress"], "10.32.0.1");
    assert_eq!(shown["NetworkSettings"]["IPPrefixLen"], 12);
}

#[tokio::test]
async fn start_by_old_client_keeps_network_settings() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    let request = r#"{"HostConfig":{"NetworkMode":"none"}}"#;
    client
        .post("/v1.18/containers/c/start", request.len(), request)
        .await;
    let mut inspecting = setup.docker().await;
    inspecting.expect_head("GET /containers/c/json ").await;
    let inspected = r#"{"Id":"c1","State":{"Running":false},"HostConfig":{"NetworkMode":"default","Dns":["10.0.0.1"]},"NetworkSettings":{"Networks":{"bridge":{},"weave":{"DriverOpts":{"works.weave.container":"c1"}}}}}"#;
    answer(&mut inspecting, "200 OK", inspected).await;
    let mut leaving = setup.docker().await;
    let head = leaving.expect_head("POST /networks/bridge/disconnect ").await;
    assert_eq!(body(&mut leaving, &head).await["Container"], "c1");
    answer(&mut leaving, "200 OK", "").await;
    let mut docker = setup.docker().await;
    let head = docker.expect_head("POST /v1.18/containers/c/start ").await;
    let host = &body(&mut docker, &head).await["HostConfig"];
    assert_eq!(
        (&host["NetworkMode"], &host["Dns"][0]),
        (&"default".into(), &"10.0.0.1".into())
    );
    docker.write("HTTP/1.1 204 No Content\r\n\r\n").await;
    client.expect_head("HTTP/1.1 204 ").await;
    // A start without host settings is forwarded unchanged over the same connection.
    for request in ["", "null"] {
        client.post("/containers/c/start", request.len(), request).await;
        docker.head().await;
        docker.expect(request).await;
        docker.write("HTTP/1.1 204 No Content\r\n\r\n").await;
        client.expect_head("HTTP/1.1 204 ").await;
    }
}
