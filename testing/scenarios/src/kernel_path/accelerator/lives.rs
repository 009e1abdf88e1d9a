//! Connections with random lives and ends leave the same entries in conntrack with the accelerator as without it.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::nft;
use lab::parallel::at_once;
use lab::requirement::{allow_open_files, is_guest};
use lab::topology::{Container, Lab};
use lab::wait::{Look, PATIENCE, wait_for};
use nix::libc;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::TcpRepair;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use socket2::{SockFilter, SockRef, TcpKeepalive};

use super::endings::transfer;
use super::stage::Stage;
use super::ways::forwarded;

/// Timeouts of conntrack in seconds. The test is shorter than their distances, so an entry's time tells which it has.
const TIMEOUTS: [(&str, u32); 6] = [
    ("unacknowledged", STEP),
    ("max_retrans", STEP),
    ("close", STEP),
    ("time_wait", STEP),
    ("close_wait", 2 * STEP),
    ("established", 3 * STEP),
];
const STEP: u32 = 200;

/// Connections that talk at the same time
const AT_ONCE: usize = 40;

/// Time in which a stalled connection repeats its segment often enough for conntrack
const STALL_TIME: Duration = Duration::from_secs(8);

const NO_RESETS: &str =
    "table inet dead { chain output { type filter hook output priority 0; tcp flags rst drop; }; }";

/// The port of the first client
const FIRST_PORT: u16 = 10_000;

/// A second address of the server, which replaces the first as the backend of the Service
const NEXT_BACKEND: Ipv4Addr = Ipv4Addr::new(10, 32, 0, 150);

#[derive(Debug, Clone, Copy)]
struct Life {
    port: u16,
    rounds: u32,
    /// Bytes that the client and the server send in each round
    bytes: [usize; 2],
    end: End,
    /// The index of the side that brings the end about
    actor: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Silence,
    Reset,
    Close,
    HalfClose,
    /// The other side dies, and this one gives up on its data without a reset
    UnansweredData,
    /// The other side dies, and this one keeps sending keepalives
    UnansweredProbes,
    /// The other side stops reading
    FullWindow,
}

/// The state of each entry and the number of its timeout, by the port of its client
type Entries = BTreeMap<u16, (String, u32)>;

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    allow_open_files(4096)?;
    let stages = [Stage::create(lab, true)?, Stage::create(lab, false)?];
    let lives = draw(if is_guest() { 300 } else { 2000 });
    let runs = at_once(&[0, 1], |index| stages[*index].live(&lives))?;
    let [with, without] = &runs[..] else {
        unreachable!("each stage has a run");
    };
    println!(
        "conntrack has seen {} packets in place of {}",
        with.seen, without.seen
    );
    // Many lives end around the time of their admission, where the races are.
    ensure!(
        10 * with.seen < 9 * without.seen,
        "too few packets are accelerated"
    );

    for host in 0..2 {
        wait_for("the entries are the same", PATIENCE, || {
            let found = with.entries(host)?;
            let right = without.entries(host)?;
            let differing = lives
                .iter()
                .filter(|life| found.get(&life.port) != right.get(&life.port));
            let describe = |life: &Life| {
                format!(
                    "{life:?}: {:?}, not {:?}",
                    found.get(&life.port),
                    right.get(&life.port)
                )
            };
            let differences = Vec::from_iter(differing.map(describe));
            let examples = differences[..differences.len().min(8)].join("\n");
            ensure!(
                differences.is_empty(),
                "{} differ, such as\n{examples}",
                differences.len()
            );
            ensure!(
                host > 0 || right.len() == lives.len(),
                "only {} have an entry",
                right.len()
            );
            Ok(Look::Done(()))
        })?;
    }
    at_once(&runs, |run| run.ports_lead_to_next_backend(&lives)).map(drop)
}

fn draw(count: u16) -> Vec<Life> {
    use End::{Close, FullWindow, HalfClose, Reset, Silence, UnansweredData, UnansweredProbes};
    let ends = [
        Silence,
        Reset,
        Reset,
        Close,
        HalfClose,
        UnansweredData,
        UnansweredProbes,
        FullWindow,
    ];
    let mut rng = StdRng::seed_from_u64(1);
    let life = |port| Life {
        port,
        rounds: rng.random_range(1..120),
        bytes: [[100, 500], [20, 0], [0, 4000], [9000, 1]][rng.random_range(0..4)],
        end: *ends.choose(&mut rng).expect("there are ends"),
        actor: rng.random_range(0..2),
    };
    (FIRST_PORT..FIRST_PORT + count).map(life).collect()
}

/// The connections of one stage after their ends
struct Run<'a> {
    stage: &'a Stage,
    listener: TcpListener,
    /// Packets that the filter of the client's host has seen meanwhile
    seen: u64,
}

impl Stage {
    fn live(&self, lives: &[Life]) -> Result<Run<'_>> {
        for host in self.members() {
            for (name, seconds) in TIMEOUTS {
                let setting = format!("netfilter/nf_conntrack_tcp_timeout_{name}");
                host.namespace().sysctl(&setting, &seconds.to_string())?;
            }
        }
        let listener = self.listen()?;
        if self.is_on {
            self.leased_connection(&self.listen()?, 0)?;
        }
        let before = forwarded(&self.sites[0].host)?;
        let mut waiting = lives.iter().copied();
        let mut talking = Vec::new();
        let mut open = Vec::new();
        loop {
            for life in waiting.by_ref().take(AT_ONCE - talking.len()) {
                talking.push((life, self.connect(&listener, life.port)?));
            }
            if talking.is_empty() {
                break;
            }
            for (life, [client, server]) in &mut talking {
                transfer(client, server, life.bytes[0])?;
                transfer(server, client, life.bytes[1])?;
                life.rounds -= 1;
            }
            for (life, sides) in talking.extract_if(.., |(life, _sides)| life.rounds == 0) {
                open.extend(life.finish(sides).with_context(|| format!("{life:?}"))?);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        std::thread::sleep(STALL_TIME);
        // A probe may be on its way to a socket that has just ended.
        for site in &self.sites[..2] {
            nft::apply(site.container.namespace(), NO_RESETS)?;
        }
        for socket in open {
            // In this mode, a socket ends without a segment, as if its machine had died.
            setsockopt(&socket, TcpRepair, &1)?;
        }
        Ok(Run {
            stage: self,
            listener,
            seen: forwarded(&self.sites[0].host)? - before,
        })
    }
}

impl Life {
    /// Returns the sockets that stay open
    fn finish(self, mut sides: [TcpStream; 2]) -> Result<Vec<TcpStream>> {
        sides.rotate_left(self.actor);
        let [mut actor, other] = sides;
        let kill_other = || {
            // Its delayed acknowledgment, and the data that it would repeat, would blur the end.
            transfer(&other, &actor, 1)?;
            transfer(&actor, &other, 1)?;
            SockRef::from(&other).set_tcp_quickack(true)?;
            let drop_all = SockFilter::new((libc::BPF_RET | libc::BPF_K) as u16, 0, 0, 0);
            anyhow::Ok(SockRef::from(&other).attach_filter(&[drop_all])?)
        };
        match self.end {
            End::Silence => {}
            End::Reset => {
                SockRef::from(&actor).set_linger(Some(Duration::ZERO))?;
                return Ok(Vec::new());
            }
            End::Close => return Ok(Vec::new()),
            End::HalfClose => {
                // A FIN behind unacknowledged data is soon repeated, which conntrack takes for the other side's.
                SockRef::from(&other).set_tcp_quickack(true)?;
                actor.shutdown(Shutdown::Write)?;
            }
            End::UnansweredData => {
                kill_other()?;
                SockRef::from(&actor).set_tcp_user_timeout(Some(Duration::from_secs(3)))?;
                actor.write_all(&[0; 100])?;
            }
            End::UnansweredProbes => {
                kill_other()?;
                let second = Duration::from_secs(1);
                let probes = TcpKeepalive::new().with_time(second).with_interval(second);
                // After the last one, the kernel would send a reset.
                SockRef::from(&actor).set_tcp_keepalive(&probes.with_retries(127))?;
            }
            End::FullWindow => {
                SockRef::from(&other).set_recv_buffer_size(4096)?;
                actor.set_nonblocking(true)?;
                while actor.write(&[0; 1 << 14]).is_ok() {}
            }
        }
        Ok(vec![actor, other])
    }
}

impl Run<'_> {
    fn entries(&self, host: usize) -> Result<Entries> {
        let port = self.listener.local_addr()?.port();
        let listing = self.stage.members()[host].sh(&format!("conntrack -L -p tcp --dport {port}"))?;
        // "tcp 6 299 ESTABLISHED src=… dst=… sport=…"
        let parse = |line: &str| {
            let words = Vec::from_iter(line.split_whitespace());
            let left: u32 = words.get(2)?.parse().ok()?;
            let client = words.get(6)?.strip_prefix("sport=")?.parse().ok()?;
            Some((client, ((*words.get(3)?).to_owned(), left.div_ceil(STEP))))
        };
        let entries = listing.lines().map(|line| parse(line).context(line.to_owned()));
        entries.collect()
    }

    fn ports_lead_to_next_backend(&self, lives: &[Life]) -> Result<()> {
        let server = self.stage.sites[1].container.namespace();
        let address = format!("{NEXT_BACKEND}/24");
        server.ip(&["address", "add", &address, "dev", Container::INTERFACE])?;
        self.stage.point_service_to(NEXT_BACKEND)?;
        let port = self.listener.local_addr()?.port();
        let next = server.enter(|| Ok(TcpListener::bind((NEXT_BACKEND, port))?))?;
        // A connection to the old backend would be accepted elsewhere.
        SockRef::from(&next).set_read_timeout(Some(PATIENCE))?;
        for life in lives.iter().filter(|life| life.end == End::Reset) {
            let connected = self.stage.connect(&next, life.port);
            connected.with_context(|| format!("the port of {life:?} leads to the old backend"))?;
        }
        Ok(())
    }
}
