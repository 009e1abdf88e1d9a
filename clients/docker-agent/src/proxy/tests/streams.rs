use super::setup::{Peer, Setup};

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: tcp\r\n";

/// Sends more data than any buffer holds in each direction, and closes the directions one after the other
async fn assert_joined(mut client: Peer, mut docker: Peer) {
    const SIZE: usize = 3 << 20;
    let request = vec![b'a'; SIZE];
    let reply = vec![b'b'; SIZE];
    let sending = tokio::spawn(async move {
        client.write(&request).await;
        client.shut_down().await;
        client
    });
    assert!(docker.rest().await == (vec![b'a'; SIZE], true));
    let mut client = sending.await.unwrap();
    // The other direction stays open.
    let replying = tokio::spawn(async move { docker.write(&reply).await });
    assert!(client.rest().await == (vec![b'b'; SIZE], true));
    replying.await.unwrap();
}

#[tokio::test]
async fn forwards_bytes_after_upgrade() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    client
        .write(format!(
            "POST /v1.41/exec/e1/start HTTP/1.1\r\nHost: d\r\n{UPGRADE}Content-Length: 2\r\n\r\n{{}}"
        ))
        .await;
    let mut docker = setup.docker().await;
    let head = docker.head().await;
    assert!(head.contains("Upgrade: tcp\r\n"), "{head}");
    docker.expect("{}").await;
    // Docker's data directly after its headers is forwarded, too.
    let answer = "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nfirst";
    docker.write(answer).await;
    client.expect(answer).await;
    assert_joined(client, docker).await;
}

#[tokio::test]
async fn refused_upgrade_keeps_connection_for_requests() {
    let setup = Setup::new().await;
    let mut client = setup.client().await;
    let request =
        format!("POST /containers/c/attach HTTP/1.1\r\nHost: d\r\n{UPGRADE}Content-Length: 0\r\n\r\n");
    client.write(&request).await;
    let mut docker = setup.docker().await;
    docker.head().await;
    let answer = "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\nno";
    docker.write(answer).await;
    client.expect(answer).await;
    client.send("GET /_ping").await;
    docker.expect_head("GET /_ping ").await;
}

#[tokio::test]
async fn forwards_bytes_after_takeover_without_upgrade() {
    let setup = Setup::new().await;
    for (path, body) in [
        ("/containers/c/attach?stdin=1", ""),
        ("/v1.18/exec/e/start", "{\"Tty\":false}"),
    ] {
        let (mut client, mut first) = setup.request("GET /_ping").await;
        first
            .write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nOK")
            .await;
        client.head().await;
        client.expect("OK").await;
        client.post(path, body.len(), &format!("{body}early")).await;
        let mut docker = setup.docker().await;
        let head = docker.head().await.to_lowercase();
        assert!(head.starts_with(&format!("post {path} http/1.1\r\n")), "{head}");
        assert!(head.contains("connection: close\r\n"), "{head}");
        docker.expect(&format!("{body}early")).await;
        let answer = "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\nraw";
        docker.write(answer).await;
        client.expect(answer).await;
        assert_joined(client, docker).await;
    }
}

#[tokio::test]
async fn closes_open_stream_after_the_grace_period() {
    let setup = Setup::new().await;
    let (mut client, mut docker) = setup.request("POST /containers/c/attach").await;
    docker.write("HTTP/1.1 200 OK\r\n\r\n").await;
    client.head().await;
    setup.stop.cancel();
    // During the grace period, the stream stays open.
    docker.write("more").await;
    client.expect("more").await;
    crate::testing::in_time("the end", setup.serving).await.unwrap();
}
