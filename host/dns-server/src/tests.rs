//! Tests of the DNS server on loopback, with `dig` as client.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::Instant;

use dns::{Authority, Names};
use model::Domain;

use rand::SeedableRng as _;

use super::*;

mod limits;
mod upstreams;

/// Time limit on a busy machine, which delays only some attempts; a fault of the server would delay each one
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn dig_reads_responses() {
    let server = Running::start(zone(), Upstreams::Given(vec![]));
    for (query_args, status, answer) in [
        ("c1.weave.local A", "NOERROR", "c1.weave.local. 1 IN A 10.32.0.1"),
        ("C1.Weave.LOCAL A", "NOERROR", "C1.Weave.LOCAL. 1 IN A 10.32.0.1"),
        (
            "c1.weave.local ANY",
            "NOERROR",
            "c1.weave.local. 1 IN A 10.32.0.1",
        ),
        ("c1. A", "NOERROR", "c1. 1 IN A 10.32.0.1"),
        (
            "-x 10.32.0.1",
            "NOERROR",
            "1.0.32.10.in-addr.arpa. 1 IN PTR C1.weave.local.",
        ),
        ("weave.local NS", "NOERROR", "weave.local. 1 IN NS weave.local."),
        ("c1.weave.local AAAA", "NOERROR", SOA),
        ("c1.weave.local MX", "NOERROR", SOA),
        ("b.weave.local A", "NOERROR", SOA),
        ("none.weave.local A", "NXDOMAIN", SOA),
        ("none1. A", "NXDOMAIN", ""),
        ("com. A", "NOERROR", ""),
        ("xn--p1ai. AAAA", "NOERROR", ""),
        (
            "-x 10.32.9.9",
            "NXDOMAIN",
            "32.10.in-addr.arpa. 1 IN SOA weave.local.",
        ),
        ("c1.weave.local -c CH -t A", "REFUSED", ""),
        ("c1.weave.local A +edns=1 +noednsneg", "BADVERS", ""),
    ] {
        assert_response(&server, query_args, status, "qr aa rd ra", answer).await;
    }
    assert_response(&server, "c1.weave.local A +opcode=4", "NOTIMP", "qr rd", "").await;
    assert_response(&server, "www.example.com A", "SERVFAIL", "qr rd ra", "").await;
    server.stop().await;
}

/// Checks the response over UDP and TCP; `answer` is the beginning of its records, or empty if it has none
async fn assert_response(server: &Running, query_args: &str, status: &str, flags: &str, answer: &str) {
    for transport in ["", " +tcp"] {
        let dug = server.dig(&format!("{query_args}{transport}")).await;
        let case = format!("{query_args}: {}", dug.text);
        assert_eq!(
            (dug.status.as_str(), dug.flags.as_str()),
            (status, flags),
            "{case}"
        );
        let text = dug.records.join("\n");
        assert!(
            text.starts_with(answer) && text.is_empty() == answer.is_empty(),
            "{case}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn truncates_large_responses_over_udp() {
    let server = Running::start(zone(), Upstreams::Given(vec![]));
    for (query_args, records, is_truncated, retries) in [
        ("+noedns +ignore", 29, true, false),
        ("+bufsize=512 +ignore", 29, true, false),
        ("+bufsize=700 +ignore", 40, true, false),
        ("+bufsize=1232 +ignore", 50, false, false),
        ("+bufsize=4096 +ignore", 50, false, false),
        ("+noedns", 50, false, true),
        ("+bufsize=700", 50, false, true),
        ("+tcp", 50, false, false),
    ] {
        let dug = server.dig(&format!("many.weave.local A {query_args}")).await;
        assert_eq!(dug.records.len(), records, "{query_args}");
        assert_eq!(dug.flags.contains("tc"), is_truncated, "{query_args}");
        assert_eq!(
            dug.text.contains("Truncated, retrying in TCP"),
            retries,
            "{query_args}"
        );
        assert_eq!(
            dug.text.contains("udp: 1232"),
            !query_args.contains("noedns"),
            "{query_args}: {}",
            dug.text
        );
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forwards_other_names_and_returns_upstream_responses() {
    let mut names = empty_names("02:00:00:00:00:09", "example.com".parse().unwrap());
    for n in 0..50 {
        names
            .add(
                "www",
                format!("{n}").parse().unwrap(),
                Ipv4Addr::new(192, 0, 2, n),
            )
            .unwrap();
    }
    let elsewhere = Running::start(names.take_zone().unwrap(), Upstreams::Given(vec![]));
    // The first of three servers does not listen, and the second refuses.
    let refusing = Running::start(zone(), Upstreams::Given(vec![]));
    let upstreams = vec![unused(), refusing.address, elsewhere.address];
    let server = Running::start(zone(), Upstreams::Given(upstreams));
    for (query_args, status, records) in [
        ("www.example.com A +tcp", "NOERROR", 50),
        ("www.example.com A +bufsize=1232", "NOERROR", 50),
        ("www.example.com A +noedns +ignore", "NOERROR", 29),
        ("www.example.com A +noedns", "NOERROR", 50),
        ("www.example.com AAAA", "NOERROR", 1),
        ("none.example.com A", "NXDOMAIN", 1),
        ("-x 192.0.2.7", "NOERROR", 1),
    ] {
        let (by_us, directly) = tokio::join!(server.dig(query_args), elsewhere.dig(query_args));
        assert_eq!(
            (by_us.status.as_str(), by_us.records.len()),
            (status, records),
            "{query_args}: {}",
            by_us.text
        );
        assert_eq!(by_us.flags, directly.flags, "{query_args}");
        let sorted = |dug: Dug| {
            let mut records = dug.records;
            records.sort();
            records
        };
        if records != 29 {
            assert_eq!(sorted(by_us), sorted(directly), "{query_args}");
        }
    }
    assert_eq!(server.dig("c1.weave.local A").await.records.len(), 1);
    let counted = |counter: &std::sync::atomic::AtomicU64| counter.load(Ordering::Relaxed);
    assert_eq!(counted(&server.counters.forwarded), 8);
    assert_eq!(counted(&server.counters.failed), 0);
    for server in [server, refusing, elsewhere] {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn follows_changes_of_names_and_addresses() {
    let server = Running::start(zone(), Upstreams::Given(vec![]));
    let mut names = empty_names("02:00:00:00:00:01", Domain::default());
    names
        .add("c1", "a".parse().unwrap(), Ipv4Addr::new(10, 32, 0, 77))
        .unwrap();
    server.zone.send_replace(names.take_zone().unwrap());
    assert_eq!(
        server.dig("c1.weave.local A").await.records,
        ["c1.weave.local. 1 IN A 10.32.0.77"]
    );
    // One address is in use, one belongs to no interface yet, one is free.
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let wanted = [
        taken.local_addr().unwrap(),
        "192.0.2.53:5353".parse().unwrap(),
        unused(),
    ];
    server.wanted.send_replace(wanted.to_vec());
    let asked = Running {
        address: wanted[2],
        ..server
    };
    // dig repeats a refused query at once, so its own tries do not outlast a late bind.
    let deadline = Instant::now() + PATIENCE;
    let dug = loop {
        let dug = asked.dig("c1.weave.local A").await;
        if dug.status == "NOERROR" || Instant::now() > deadline {
            break dug;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert_eq!(dug.status, "NOERROR", "{}", dug.text);
    asked.stop().await;
}

#[test]
#[cfg_attr(not(has_root), ignore = "needs root")]
fn responds_from_the_queried_address() {
    testkit::isolated(ask_several_addresses);
}

async fn ask_several_addresses() {
    testkit::sh("ip link set lo up");
    let (server, _zone, _wanted) =
        server(zone(), Upstreams::Given(vec![]), "0.0.0.0:0".parse().unwrap()).unwrap();
    let (port, stop) = (server.addresses()[0].port(), CancellationToken::new());
    let serving = tokio::spawn(server.serve(stop.clone()));
    for last in [1, 7] {
        let asker = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let asked = SocketAddr::from(([127, 0, 0, last], port));
        // The second name is forwarded.
        for name in ["c1.weave.local", "www.example.com"] {
            asker.send_to(&query(1, name), asked).await.unwrap();
            assert_eq!(asker.recv_from(&mut [0; 512]).await.unwrap().1, asked);
        }
    }
    stop.cancel();
    serving.await.unwrap();
}

#[tokio::test]
async fn chosen_port_is_free_for_both_protocols() {
    let address = "127.0.77.5:0".parse().unwrap();
    // The kernel chooses among 28,000 ports, so about ten of the first choices meet one of these.
    let _taken = [(); 200].map(|()| std::net::TcpListener::bind(address).unwrap());
    for _round in 0..1400 {
        let (_bound, udp, tcp) = listeners::sockets(address).unwrap();
        assert_eq!(udp.local_addr().unwrap(), tcp.local_addr().unwrap());
    }
}

#[tokio::test]
async fn reports_an_address_in_use_with_the_cure() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let error = server(zone(), Upstreams::Given(vec![]), address).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!("DNS address {address} is in use; choose another with --dns-listen-address, or add --no-dns")
    );
}

/// Limit of forwarded queries, which a test reaches quickly
const FORWARDED: usize = 256;

/// Beginning of the SOA record
const SOA: &str = "weave.local. 1 IN SOA weave.local. hostmaster.weave.local.";

/// A running server on loopback
struct Running {
    address: SocketAddr,
    zone: watch::Sender<Zone>,
    wanted: watch::Sender<Vec<SocketAddr>>,
    counters: Arc<Counters>,
    stop: CancellationToken,
    serving: tokio::task::JoinHandle<()>,
}

impl Running {
    fn start(zone: Zone, upstreams: Upstreams) -> Self {
        let (server, zone, wanted) = server(zone, upstreams, "127.0.0.1:0".parse().unwrap()).unwrap();
        let (address, counters, stop) = (
            server.addresses()[0],
            Arc::clone(&server.responder.counters),
            CancellationToken::new(),
        );
        Self {
            address,
            zone,
            wanted,
            counters,
            serving: tokio::spawn(server.serve(stop.clone())),
            stop,
        }
    }

    /// Sends a query with dig
    async fn dig(&self, query_args: &str) -> Dug {
        let query_args = format!(
            "@{} -p {} +tries=1 +time=30 {query_args}",
            self.address.ip(),
            self.address.port()
        );
        let dig = move || Command::new("dig").args(query_args.split_whitespace()).output();
        let output = tokio::task::spawn_blocking(dig).await.unwrap();
        let output = output.expect("dig is installed (apt-get install bind9-dnsutils)");
        Dug::read(String::from_utf8(output.stdout).unwrap())
    }

    async fn stop(self) {
        self.stop.cancel();
        self.serving.await.unwrap();
    }
}

/// Output of dig
struct Dug {
    status: String,
    flags: String,
    /// Records of the answer and authority sections, with single spaces
    records: Vec<String>,
    text: String,
}

impl Dug {
    fn read(text: String) -> Self {
        let between = |from: &str, to: char| {
            let rest = text.split(from).nth(1).unwrap_or_default();
            rest.split(to).next().unwrap_or_default().trim().to_owned()
        };
        let (status, flags) = (between("status: ", ','), between(";; flags: ", ';'));
        let records = text
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with(';'));
        let records = records
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        Self {
            status,
            flags,
            records,
            text,
        }
    }

    /// Returns the time until the response
    fn took_ms(&self) -> u64 {
        let after = self.text.split("Query time: ").nth(1).unwrap();
        after.split(' ').next().unwrap().parse().unwrap()
    }
}

type Ends = (Server, watch::Sender<Zone>, watch::Sender<Vec<SocketAddr>>);

fn server(zone: Zone, upstreams: Upstreams, address: SocketAddr) -> Result<Ends, BindError> {
    let authority = Authority {
        ttl: 1,
        networks: networks(),
    };
    let (zone, zones) = watch::channel(zone);
    let (wanted, addresses) = watch::channel(vec![address]);
    let settings = Settings {
        follows_docker: false,
        authority,
        upstreams,
        clients: Clients::with_unknown(vec![std::net::IpAddr::from([127, 0, 0, 9]).into()]),
        endpoints: None,
        max_forwarded: FORWARDED,
    };
    let server = Server::bind(settings, zones, addresses, |_| true, StdRng::seed_from_u64(7))?;
    Ok((server, zone, wanted))
}

fn networks() -> Vec<ipnetwork::Ipv4Network> {
    vec!["10.32.0.0/12".parse().unwrap()]
}

fn empty_names(peer: &str, domain: Domain) -> Names {
    let identity = replica::Identity::from_seed([7; 32].into());
    Names::new(peer.parse().unwrap(), identity, 1, domain)
}

fn zone() -> Zone {
    let mut names = empty_names("02:00:00:00:00:01", Domain::default());
    let mut add = |name: &str, container: &str, address: Ipv4Addr| {
        names.add(name, container.parse().unwrap(), address).unwrap();
    };
    add("C1", "a", Ipv4Addr::new(10, 32, 0, 1));
    add("a.b.weave.local", "a", Ipv4Addr::new(10, 32, 0, 2));
    for n in 0..50 {
        add("many", &format!("{n}"), Ipv4Addr::new(10, 33, 0, n));
    }
    names.take_zone().unwrap()
}

/// Starts a server that resolves only names that begin with `live`, over UDP
fn upstream() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            if buffer[13..].starts_with(b"live") {
                // The response is the query with the response flag and without records.
                buffer[2] |= 0x80;
                buffer[10..12].copy_from_slice(&[0, 0]);
                let length = question_end(&buffer[..length]);
                socket.send_to(&buffer[..length], from).unwrap();
            }
        }
    });
    address
}

fn question_end(query: &[u8]) -> usize {
    let zero = query[12..].iter().position(|byte| *byte == 0).unwrap();
    12 + zero + 5
}

/// Connects from this address
fn connect(from: [u8; 4], to: SocketAddr) -> TcpStream {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from((from, 0)).into()).unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

/// Returns an address without a listener
fn unused() -> SocketAddr {
    listeners::sockets("127.0.0.1:0".parse().unwrap()).unwrap().0
}

/// Returns a query for an address
fn query(id: u16, name: &str) -> Vec<u8> {
    let mut bytes = [&id.to_be_bytes()[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0]].concat();
    for label in name.split('.') {
        bytes.push(label.len() as u8);
        bytes.extend_from_slice(label.as_bytes());
    }
    bytes.extend_from_slice(&[0, 0, 1, 0, 1]);
    bytes
}
