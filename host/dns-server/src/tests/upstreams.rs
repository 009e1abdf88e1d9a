//! Upstream servers that are slow or silent, beside one that works.

use super::*;

/// Returns the response code, and the time until the response
async fn ask(server: SocketAddr, name: &str) -> (u8, Duration) {
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (begun, mut buffer) = (Instant::now(), [0; 512]);
    socket.send_to(&query(1, name), server).await.unwrap();
    let received = tokio::time::timeout(PATIENCE, socket.recv(&mut buffer));
    received.await.unwrap().unwrap();
    (buffer[3] & 15, begun.elapsed())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_server_is_passed_over_until_it_responds_again() {
    let first = UdpSocket::bind("127.0.0.1:0").unwrap();
    let server = Running::start(
        zone(),
        Upstreams::Given(vec![first.local_addr().unwrap(), upstream()]),
    );
    let burst = (0..100).map(|_| ask(server.address, "live.example.com"));
    let answers = futures_util::future::join_all(burst).await;
    assert!(answers.iter().all(|(code, _)| *code == 0), "{answers:?}");
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (code, took) = ask(server.address, "live.example.com").await;
        assert!(code == 0 && Instant::now() < deadline, "{code} after {took:?}");
        if took < Duration::from_secs(1) {
            break;
        }
    }

    // Only the first server denies the name.
    std::thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = first.recv_from(&mut buffer) {
            buffer[2..4].copy_from_slice(&[0x81, 0x83]);
            first.send_to(&buffer[..length], from).unwrap();
        }
    });
    let deadline = Instant::now() + PATIENCE;
    while ask(server.address, "live.example.com").await.0 != 3 {
        assert!(Instant::now() < deadline, "the first server is not used again");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(server.counters.failed.load(Ordering::Relaxed), 0);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_query_does_not_delay_the_next_one_on_its_connection() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let server = Running::start(zone(), Upstreams::Given(vec![silent.local_addr().unwrap()]));
    let mut stream = tokio::net::TcpStream::connect(server.address).await.unwrap();
    for (id, name) in [(1, "slow.example.com"), (2, "c1.weave.local")] {
        framing::write(&mut stream, &query(id, name)).await.unwrap();
    }
    for (id, code) in [(2, 0), (1, 2)] {
        let reply = framing::read(&mut stream).await.unwrap();
        assert_eq!((reply[1], reply[3] & 15), (id, code));
    }
    server.stop().await;
}
