//! External names through weaved and through dnsmasq, with healthy servers and with a silent first one.

use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use lab::command::Background;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING};
use nix::sys::socket::{setsockopt, sockopt};
use serde::{Deserialize, Serialize};

use crate::table::Table;

/// Queries of the steady load in a second, and those of a burst
const RATE: u32 = 2000;
const BURST: u32 = 1000;

/// Time after which clients give up
const TIMEOUT: Duration = Duration::from_secs(5);

/// The servers, and the port of the forwarder
const SILENT: &str = "127.0.0.10";
const NEAR: [&str; 2] = ["127.0.0.11", "127.0.0.12"];
const FAR: &str = "127.0.0.13";
const FORWARDER: &str = "127.0.0.1:6753";

/// Results of one forwarder
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Forwarding {
    /// Its name
    pub program: String,
    /// The steady load with healthy servers, the same with a silent first one, and the burst
    pub loads: [Answers; 3],
}

/// Results of some queries
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Answers {
    /// Their number
    pub sent: u32,
    /// Number of queries without an answer in time
    pub lost: u32,
    /// 95th percentile of the response time, with lost ones at the time limit, in ms
    pub p95_ms: f64,
}

/// Measures both forwarders, each started anew for each load; the steady ones last this long
pub fn measure(lab: &mut Lab, lasts: Duration) -> Result<Vec<Forwarding>> {
    let [host] = lab.hosts(["f1"])?;
    let bind = |address: &str| socket(&host, &format!("{address}:53"));
    let _silent = bind(SILENT)?;
    for (address, millis) in [(NEAR[0], 2), (NEAR[1], 2), (FAR, 100)] {
        serve(bind(address)?, Duration::from_millis(millis))?;
    }
    let steady = (
        (lasts.as_secs_f64() * f64::from(RATE)) as u32,
        Duration::from_secs(1) / RATE,
    );
    let of = |program: &str| {
        let load = |servers: &[&str], (count, gap)| {
            let dnsmasq = start(&host, program, servers)?;
            let answers = ask(&host, count, gap)?;
            dnsmasq.map_or_else(
                || host.stop(),
                |it| it.stop(nix::sys::signal::Signal::SIGTERM).map(drop),
            )?;
            anyhow::Ok(answers)
        };
        let loads = [
            load(&NEAR, steady)?,
            load(&[SILENT, NEAR[1]], steady)?,
            load(&[FAR], (BURST, Duration::ZERO))?,
        ];
        let program = program.to_owned();
        Ok(Forwarding { program, loads })
    };
    ["weaved", "dnsmasq"].into_iter().map(of).collect()
}

/// Starts a forwarder with its default options; returns the process of dnsmasq
fn start(host: &Host, program: &str, servers: &[&str]) -> Result<Option<Background>> {
    if program == "weaved" {
        let add = |launch: Launch, server: &&str| launch.flag(&format!("--dns-upstream={server}"));
        return host
            .launch(&servers.iter().fold(Launch::plain(), add))
            .map(|()| None);
    }
    let mut command = host.command("dnsmasq");
    command.args([
        "--keep-in-foreground",
        "--conf-file=/dev/null",
        "--pid-file=",
        "--no-resolv",
    ]);
    command.args(["--bind-interfaces", "--listen-address=127.0.0.1", "--port=6753"]);
    command.args(servers.iter().map(|server| format!("--server={server}")));
    let dnsmasq = Background::start(command)?;
    wait_until("dnsmasq listens", MEETING, || {
        Ok(host.sh("ss -Hlun")?.contains(FORWARDER))
    })?;
    Ok(Some(dnsmasq))
}

fn socket(host: &Host, address: &str) -> Result<UdpSocket> {
    let address: SocketAddr = address.parse()?;
    let socket = host.namespace().enter(|| Ok(UdpSocket::bind(address)?))?;
    setsockopt(&socket, sockopt::RcvBufForce, &(8 << 20))?;
    Ok(socket)
}

/// Answers each query without records after a delay, until none has come for a while
fn serve(socket: UdpSocket, delay: Duration) -> Result<()> {
    let (queue, queued) = mpsc::channel::<(Instant, Vec<u8>, SocketAddr)>();
    let sender = socket.try_clone()?;
    socket.set_read_timeout(Some(TIMEOUT * 24))?;
    thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer) {
            buffer[2..4].copy_from_slice(&[0x81, 0x80]);
            let _ended = queue.send((Instant::now() + delay, buffer[..length].to_vec(), client));
        }
    });
    thread::spawn(move || {
        for (due, answer, client) in queued {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            let _lost = sender.send_to(&answer, client);
        }
    });
    Ok(())
}

/// Sends queries for distinct names, once each
fn ask(host: &Host, count: u32, gap: Duration) -> Result<Answers> {
    let ids = 0..u16::try_from(count).context("too many queries for their ids")?;
    let socket = socket(host, "127.0.0.1:0")?;
    socket.connect(FORWARDER)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let (sent, received) = thread::scope(|scope| {
        let receiving = scope.spawn(|| {
            let (mut received, mut buffer) = (vec![None; ids.len()], [0; 512]);
            for _ in ids.clone() {
                let Ok(_length) = socket.recv(&mut buffer) else {
                    break;
                };
                let place = received.get_mut(usize::from(u16::from_be_bytes([buffer[0], buffer[1]])));
                if let Some(place) = place.filter(|_| buffer[3] & 15 == 0) {
                    *place = Some(Instant::now());
                }
            }
            received
        });
        let begun = Instant::now();
        let send = |id: u16| {
            thread::sleep((begun + gap * id.into()).saturating_duration_since(Instant::now()));
            let name = format!("\x06n{id:05}\x07example\x03com\0");
            let query = [
                &id.to_be_bytes()[..],
                &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0],
                name.as_bytes(),
                &[0, 1, 0, 1],
            ];
            let at = Instant::now();
            socket.send(&query.concat()).map(|_length| at)
        };
        (
            ids.clone().map(send).collect::<Result<Vec<_>, _>>(),
            receiving.join().unwrap_or_default(),
        )
    });
    let times = sent?
        .into_iter()
        .zip(received)
        .map(|(sent, received)| received.map_or(TIMEOUT, |at| at - sent));
    let mut times: Vec<Duration> = times.collect();
    times.sort_unstable();
    Ok(Answers {
        sent: count,
        lost: u32::try_from(times.iter().filter(|time| **time >= TIMEOUT).count())?,
        p95_ms: times
            .get(times.len() * 95 / 100)
            .context("no query was sent")?
            .as_secs_f64()
            * 1e3,
    })
}

/// Returns the results as a table
pub(crate) fn table(forwarders: &[Forwarding]) -> Option<Table> {
    let mut table = Table::new(
        ["external names"]
            .into_iter()
            .chain(forwarders.iter().map(|it| it.program.as_str())),
    );
    let labels = [
        "2,000 queries a second",
        "the same, first server silent",
        "1,000 at once, server takes 100 ms",
    ];
    for (load, label) in labels.into_iter().enumerate() {
        let cells = forwarders.iter().map(|it| {
            let Answers { sent, lost, p95_ms } = it.loads[load];
            format!("{lost} of {sent} lost, p95 {p95_ms:.2} ms")
        });
        table.row([label.to_owned()].into_iter().chain(cells));
    }
    (!forwarders.is_empty()).then_some(table)
}
