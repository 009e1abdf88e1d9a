use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout};

use super::setup::{Peer, Setup};
use crate::proxy::connection::HEAD_TIMEOUT;
use crate::testing::in_time;

const CHUNKED_HEAD: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

/// Chunks that the proxy has to forward unchanged
const CHUNKED: &str = "5\r\nhello\r\n1\r\n \r\n";

#[tokio::test]
async fn reuses_connection_to_docker() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    client.send("GET /_ping").await;
    let mut docker = setup.docker().await;
    for turn in 0..3 {
        docker.expect_head("GET /_ping HTTP/1.1\r\n").await;
        docker
            .write(format!("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{turn}"))
            .await;
        client.head().await;
        client.expect(&turn.to_string()).await;
        if turn < 2 {
            client.send("GET /_ping").await;
        }
    }
    drop(client);
    assert_eq!(docker.rest().await, (Vec::new(), true));
}

#[tokio::test]
async fn sends_status_request_to_weaved() {
    let setup = Setup::with(false).await;
    let client = api_client::Client::new(setup.directory.path().join("proxy.sock"));
    let error = client.call(&api::routes::STATUS).await.unwrap_err().to_string();
    assert!(error.contains("start it with `weavectl launch`"), "{error}");
}

#[tokio::test]
async fn keeps_case_of_headers_and_reason_phrase() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    client
        .write("GET //v1.41/a%2Fb?x={\"y\":1}&z=%7B HTTP/1.1\r\nHOST: /var/run/docker.sock\r\nX-Registry-AUTH: abc\r\n\r\n")
        .await;
    let mut docker = setup.docker().await;
    let head = docker
        .expect_head("GET //v1.41/a%2Fb?x={%22y%22:1}&z=%7B HTTP/1.1\r\n")
        .await;
    assert!(
        head.contains("HOST: docker\r\nX-Registry-AUTH: abc\r\n"),
        "{head}"
    );
    let answer = "HTTP/1.1 404 Not There\r\nApi-VERSION: 1.41\r\nContent-Length: 2\r\n\r\nno";
    docker.write(answer).await;
    client.expect(answer).await;
}

#[tokio::test]
async fn forwards_responses_without_body() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    client.send("HEAD /_ping").await;
    let mut docker = setup.docker().await;
    for (next, answer) in [
        ("GET /x", "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n"),
        ("POST /y", "HTTP/1.1 304 Not Modified\r\nEtag: a\r\n\r\n"),
        ("GET /z", "HTTP/1.1 204 No Content\r\nA: b\r\n\r\n"),
    ] {
        docker.head().await;
        docker.write(answer).await;
        client.expect(answer).await;
        client.send(next).await;
    }
    docker.expect_head("GET /z ").await;
}

#[tokio::test]
async fn forwards_chunks_immediately() {
    let setup = Setup::new().await;
    let (mut client, mut docker) = setup.request("GET /events").await;
    docker.write(CHUNKED_HEAD).await;
    // Clients wait for the headers, before there is any event.
    client.expect(CHUNKED_HEAD).await;
    for chunk in ["5\r\nhello\r\n", "1\r\n!\r\n", "0\r\n\r\n"] {
        docker.write(chunk).await;
        client.expect(chunk).await;
    }
}

#[tokio::test]
async fn streams_large_bodies_with_backpressure() {
    const SIZE: usize = 20 << 20;
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    client.post("/images/load", SIZE, "").await;
    let mut docker = setup.docker().await;
    docker.head().await;
    // Docker does not read: the client has to wait once all buffers are full.
    let mut sent = tokio::spawn(async move {
        client.write(expected(SIZE)).await;
        client
    });
    assert!(
        timeout(std::time::Duration::from_millis(200), &mut sent)
            .await
            .is_err()
    );
    assert!(docker.read(SIZE).await == expected(SIZE));
    let mut client = in_time("the client", sent).await.unwrap();
    docker
        .write(format!("HTTP/1.1 200 OK\r\nContent-Length: {SIZE}\r\n\r\n"))
        .await;
    let writing = tokio::spawn(async move {
        docker.write(expected(SIZE)).await;
        docker
    });
    client.head().await;
    assert!(client.read(SIZE).await == expected(SIZE));
    in_time("Docker", writing).await.unwrap();
}

fn expected(size: usize) -> Vec<u8> {
    (0..size).map(|at| (at * 7 % 251) as u8).collect()
}

#[tokio::test]
async fn forwards_early_end_of_response() {
    let setup = Setup::new().await;
    let (mut client, mut docker) = setup.request("GET /events").await;
    docker.write(format!("{CHUNKED_HEAD}{CHUNKED}")).await;
    client.head().await;
    client.expect(CHUNKED).await;
    drop(docker);
    let (rest, _proper) = client.rest().await;
    assert!(rest.is_empty(), "a final chunk was added: {rest:?}");
}

#[tokio::test]
async fn reports_connection_closed_by_docker() {
    let setup = Setup::new().await;
    let (mut client, docker) = setup.request("GET /info").await;
    drop(docker);
    client.expect_head("HTTP/1.1 502 ").await;
    client.expect("{\"message\":\"Docker at ").await;
    // The next client gets a new connection to Docker.
    setup.request("GET /info").await;
}

#[tokio::test]
async fn reports_unreachable_docker() {
    let setup = Setup::with(false).await;
    let mut client = setup.client().await;
    client.send("GET /info").await;
    let head = client.expect_head("HTTP/1.1 502 ").await;
    assert!(head.contains("application/json"), "{head}");
    client.expect("{\"message\":\"cannot reach Docker at ").await;
}

/// Disconnects a client after part of the response, and expects the disconnect at Docker's end
async fn assert_disconnect_forwarded(setup: &Setup, mut client: Peer, request: &str, answer: &str) {
    client.send(request).await;
    let mut docker = setup.docker().await;
    docker.head().await;
    docker.write(answer).await;
    client.expect(answer).await;
    drop(client);
    assert!(docker.rest().await.0.is_empty(), "after {answer:?}");
}

#[tokio::test]
async fn forwards_disconnect_of_client() {
    let setup = Setup::new().await;
    for answer in ["", CHUNKED_HEAD] {
        let client = setup.client().await;
        assert_disconnect_forwarded(&setup, client, "POST /containers/c/wait", answer).await;
    }
}

/// Closes the sending direction of a client, and expects the response
async fn assert_response_after_half_close(setup: &Setup, mut client: Peer) {
    client.send("GET /info").await;
    client.shut_down().await;
    let mut docker = setup.docker().await;
    docker.head().await;
    let answer = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ninfo";
    docker.write(answer).await;
    assert_eq!(client.rest().await, (answer.into(), true));
}

#[tokio::test]
async fn half_closed_client_gets_the_response() {
    let setup = Setup::new().await;
    let client = setup.client().await;
    assert_response_after_half_close(&setup, client).await;
}

#[tokio::test]
async fn detects_disconnect_and_half_close_over_tcp() {
    let setup = Setup::new().await;
    let client = setup.tcp_client().await;
    assert_response_after_half_close(&setup, client).await;

    for answer in ["", CHUNKED_HEAD] {
        let client = setup.tcp_client().await;
        assert_disconnect_forwarded(&setup, client, "GET /events", answer).await;
    }
}

#[tokio::test]
async fn stop_completes_response_and_removes_socket() {
    let setup = Setup::new().await;
    let (mut client, mut docker) = setup.request("GET /info").await;
    setup.stop.cancel();
    docker
        .write("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ninfo")
        .await;
    client.head().await;
    client.expect("info").await;
    in_time("the end", setup.serving).await.unwrap();
    assert!(!setup.directory.path().join("proxy.sock").exists());
}

#[tokio::test]
async fn closes_idle_connection() {
    for begun in ["", "GET /_ping HTTP/1.1\r\nHost: d\r\n"] {
        let setup = Setup::new().await;
        let mut client = setup.tcp_client().await;
        client.send("GET /_ping").await;
        let mut docker = setup.docker().await;
        docker.head().await;
        // The timer of the proxy starts with the response, before the client has read it.
        let since = Instant::now();
        docker.write("HTTP/1.1 204 No Content\r\n\r\n").await;
        client.head().await;
        client.write(begun).await;
        // While all tasks wait, the paused clock advances to the next deadline.
        tokio::time::pause();
        let end = timeout(2 * HEAD_TIMEOUT, client.0.read(&mut [0])).await;
        assert_eq!(end.expect("the connection is still open").unwrap(), 0);
        assert!(since.elapsed() >= HEAD_TIMEOUT);
        tokio::time::resume();
    }
}
