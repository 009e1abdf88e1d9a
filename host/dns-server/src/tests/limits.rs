//! Silent servers, and clients that send too many or malformed queries.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn silent_upstream_causes_servfail_before_the_client_times_out() {
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let server = Running::start(zone(), Upstreams::Given(vec![silent.local_addr().unwrap()]));
    let (other, local) = tokio::join!(server.dig("www.example.com A"), server.dig("c1.weave.local A"));
    assert_eq!(
        (other.status.as_str(), local.status.as_str()),
        ("SERVFAIL", "NOERROR")
    );
    assert!(other.took_ms() >= 4_000, "{}", other.text);
    assert!(local.took_ms() < other.took_ms(), "{}", local.text);
    // The server sent the query twice, from one port, with a different id than the client.
    let mut buffer = [0; 512];
    let (first, from) = silent.recv_from(&mut buffer).unwrap();
    let asked = buffer[..first].to_vec();
    let (second, again) = silent.recv_from(&mut buffer).unwrap();
    assert_eq!((&asked[..], from), (&buffer[..second], again));
    let deadline = Instant::now() + PATIENCE;
    let mut took_ms = other.took_ms();
    while took_ms >= 5_000 {
        assert!(Instant::now() < deadline, "SERVFAIL after {took_ms} ms");
        took_ms = server.dig("www.example.com A").await.took_ms();
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_at_the_limit_keeps_its_queries_and_others_get_answers() {
    let server = Running::start(zone(), Upstreams::Given(vec![upstream()]));
    let asker = UdpSocket::bind("127.0.0.2:0").unwrap();
    asker.connect(server.address).unwrap();
    asker.set_read_timeout(Some(PATIENCE)).unwrap();
    for id in 0..=FORWARDED as u16 {
        asker.send(&query(id, "www.example.com")).unwrap();
        while server.counters.queries.load(Ordering::Relaxed) <= id.into() {
            tokio::task::yield_now().await;
        }
    }
    let failed = || {
        let mut buffer = [0; 512];
        asker.recv(&mut buffer).unwrap();
        assert_eq!(buffer[3] & 15, 2);
        usize::from(u16::from_be_bytes([buffer[0], buffer[1]]))
    };
    assert_eq!(failed(), FORWARDED);
    assert_eq!(
        server.dig("-b 127.0.0.3 live.example.com A").await.status,
        "NOERROR"
    );
    assert_eq!(failed(), 0);
    // The end of the server does not wait for forwarded queries.
    let counters = Arc::clone(&server.counters);
    server.stop().await;
    assert!(counters.failed.load(Ordering::Relaxed) < FORWARDED as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn refuses_all_queries_of_unknown_clients() {
    let elsewhere = upstream();
    let server = Running::start(zone(), Upstreams::Given(vec![elsewhere]));
    for query_args in [
        "c1.weave.local A",
        "c1. A",
        "-x 10.32.0.1",
        "live.example.com A",
        "live.example.com SOA",
    ] {
        for transport in ["", " +tcp"] {
            let unknown = server.dig(&format!("-b 127.0.0.9 {query_args}{transport}")).await;
            assert_eq!(
                (unknown.status.as_str(), unknown.records.len()),
                ("REFUSED", 0),
                "{query_args}{transport}: {}",
                unknown.text
            );
            let other = server.dig(&format!("-b 127.0.0.2 {query_args}{transport}")).await;
            let is_forwarded_on_a_connection = query_args.starts_with("live") && !transport.is_empty();
            let status = if is_forwarded_on_a_connection {
                "SERVFAIL"
            } else {
                "NOERROR"
            };
            assert_eq!(other.status, status, "{query_args}{transport}: {}", other.text);
        }
    }
    assert_eq!(server.counters.refused.load(Ordering::Relaxed), 10);
    server.stop().await;
}

/// A refused client keeps no connection after its response, and few connections before its query
#[tokio::test(flavor = "multi_thread")]
async fn refused_clients_occupy_no_connections_of_others() {
    let server = Running::start(zone(), Upstreams::Given(vec![]));
    let address = server.address;
    let idle = tokio::task::spawn_blocking(move || {
        let refused: Vec<TcpStream> = (0..40).map(|_| connect([127, 0, 0, 9], address)).collect();
        let mut last = refused.last().unwrap();
        let one = query(1, "c1.weave.local");
        last.write_all(&framed(&one)).unwrap();
        let mut all = Vec::new();
        last.read_to_end(&mut all).unwrap();
        assert_eq!((all.len(), all[5] & 15), (2 + one.len(), 5));
        refused
    });
    let refused = idle.await.unwrap();
    assert_eq!(
        server.dig("-b 127.0.0.2 c1.weave.local A +tcp").await.status,
        "NOERROR"
    );
    assert!(server.counters.closed.load(Ordering::Relaxed) >= 24);
    drop(refused);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_with_many_unresolved_queries_does_not_slow_down_others() {
    let server = Running::start(zone(), Upstreams::Given(vec![upstream()]));
    let address = server.address;
    let counters = Arc::clone(&server.counters);
    let other = tokio::task::spawn_blocking(move || {
        let deadline = Instant::now() + PATIENCE;
        while counters.failed.load(Ordering::Relaxed) <= 1000 {
            assert!(Instant::now() < deadline, "the greedy client meets no limit");
            std::thread::sleep(Duration::from_millis(20));
        }
        loop {
            let p95 = ["c1.weave.local", "live.example.com"].map(|name| p95_of_responses(address, name));
            if p95.iter().all(|p95| *p95 < Duration::from_millis(50)) {
                break;
            }
            assert!(Instant::now() < deadline, "local and forwarded names: {p95:?}");
        }
    });
    let greedy = UdpSocket::bind("127.0.0.2:0").unwrap();
    for id in (0..=u16::MAX).cycle().take_while(|_id| !other.is_finished()) {
        greedy.send_to(&query(id, "dead.example.com"), address).unwrap();
        std::thread::sleep(Duration::from_micros(2500));
    }
    other.await.unwrap();
    server.stop().await;
}

/// Returns the time within which 95 of 100 queries are answered
fn p95_of_responses(server: SocketAddr, name: &str) -> Duration {
    let socket = UdpSocket::bind("127.0.0.3:0").unwrap();
    socket.connect(server).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut took = Vec::new();
    for id in 0..100_u16 {
        let mut buffer = [0; 512];
        let asked_at = Instant::now();
        socket.send(&query(id, name)).unwrap();
        socket.recv(&mut buffer).unwrap();
        took.push(asked_at.elapsed());
        assert_eq!(
            (&buffer[..2], buffer[3] & 15),
            (&id.to_be_bytes()[..], 0),
            "{name}"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    took.sort_unstable();
    took[94]
}

#[tokio::test(flavor = "multi_thread")]
async fn client_with_all_connections_loses_one_to_another_client() {
    let server = Running::start(zone(), Upstreams::Given(vec![]));
    let address = server.address;
    let held = tokio::task::spawn_blocking(move || {
        (0..128)
            .map(|_| connect([127, 0, 0, 2], address))
            .collect::<Vec<TcpStream>>()
    });
    let held = held.await.unwrap();
    for _ in 0..3 {
        let dug = server.dig("-b 127.0.0.3 c1.weave.local A +tcp").await;
        assert_eq!(dug.status, "NOERROR", "{}", dug.text);
    }
    assert!((1..=3).contains(&server.counters.closed.load(Ordering::Relaxed)));
    let closed = tokio::task::spawn_blocking(move || {
        let mut first = &held[0];
        first.set_read_timeout(Some(PATIENCE)).unwrap();
        let ended = first.read(&mut [0]);
        let mut last = held.last().unwrap();
        let one = query(1, "c1.weave.local");
        last.write_all(&framed(&one)).unwrap();
        (ended.ok(), last.read(&mut [0; 512]).unwrap() > 0)
    });
    assert_eq!(
        closed.await.unwrap(),
        (Some(0), true),
        "the oldest connection is closed, the newest is not"
    );
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn survives_malformed_queries() {
    let server = Running::start(zone(), Upstreams::Given(vec![]));
    let (address, asker) = (server.address, UdpSocket::bind("127.0.0.1:0").unwrap());
    let talk = tokio::task::spawn_blocking(move || {
        asker.connect(address).unwrap();
        asker.set_read_timeout(Some(PATIENCE)).unwrap();
        asker.send(b"").unwrap();
        asker.send(b"short").unwrap();
        asker.send(&[0xff; 4096]).unwrap();
        asker.send(&[7; 40]).unwrap();
        let mut buffer = [0; 512];
        // The third datagram is itself a response; the fourth has the opcode 0 and 1799 questions.
        assert_eq!(asker.recv(&mut buffer).unwrap(), 12);
        assert_eq!(
            (&buffer[..2], buffer[2] & 0x80, buffer[3] & 15),
            (&[7, 7][..], 0x80, 1)
        );
        // On a connection: two queries at once, then garbage, which closes the connection.
        let mut stream = TcpStream::connect(address).unwrap();
        let one = query(1, "c1.weave.local");
        let sent = [framed(&one), framed(&one), framed(&[1, 2, 3])].concat();
        stream.write_all(&sent).unwrap();
        let mut all = Vec::new();
        stream.read_to_end(&mut all).unwrap();
        assert_eq!(all.len(), 2 * (2 + one.len() + 16));
    });
    talk.await.unwrap();
    assert_eq!(server.dig("c1.weave.local A").await.status, "NOERROR");
    assert_eq!(server.counters.dropped.load(Ordering::Relaxed), 4);
    server.stop().await;
}

/// Returns a message with the length that precedes it on a connection
fn framed(message: &[u8]) -> Vec<u8> {
    [&(message.len() as u16).to_be_bytes()[..], message].concat()
}
