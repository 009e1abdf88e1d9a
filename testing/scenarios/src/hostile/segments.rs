//! Segments injected into a control connection: it may close with a reason; traffic continues, and the hosts
//! reconnect.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use api::DropReason;
use lab::judge::frames::{Injector, next_tcp_segment};
use lab::judge::sockets::Tcp;
use lab::judge::transfer::pattern;
use lab::judge::{capture, sockets};
use lab::site::{Site, launch_and_attach, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{Look, PATIENCE, promised, wait_for, wait_until};
use lab::weave::{Launch, PORT, usual_path};
use model::PathKind;

use crate::scenario::{Scenario, Timed};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "hostile-segments",
    "bytes forged into a control connection can only close it; traffic continues",
    act,
)
.timed(Timed::InAll);

/// Time from the injected segment to a new connection
const RECONNECTION: Duration = Duration::from_secs(10);
/// Silence after the last segment before the next one is forged
const PAUSE: Duration = Duration::from_millis(100);
const OFTEN: Duration = Duration::from_millis(10);
/// Maximum number of pings lost by one injected segment; the aim is none
const LOST: u32 = 3;

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let path = usual_path();
    launch_and_attach(&sites, &Launch::plain(), path)?;
    ping_all_pairs(&sites)?;
    let [site1, site2] = &sites;
    for forged in forgeries() {
        for (mouth, ears) in [(site1, site2), (site2, site1)] {
            forged
                .goes_unnoticed(lab, mouth, ears, path)
                .with_context(|| format!("{}, to {}", forged.name, ears.host))?;
        }
    }
    ping_all_pairs(&sites)?;
    Ok(())
}

struct Forged {
    name: &'static str,
    bytes: Vec<u8>,
    /// Reasons for the end of the connection, one of which must be in the log
    reasons: &'static [&'static str],
    /// Reason in the counters
    counter: Option<DropReason>,
}

/// Frames have a type, a length and a body
fn forgeries() -> [Forged; 4] {
    let forged = |name, head: &[u8], body: &[u8], reasons: &'static [&'static str], counter| Forged {
        name,
        bytes: [head, body].concat(),
        reasons,
        counter,
    };
    let malformed: (&[&str], _) = (&["malformed message"], Some(DropReason::GossipMalformed));
    [
        forged(
            "a sealed frame of somebody else",
            &[3, 0, 200],
            &pattern(200),
            &["a message failed its authentication"],
            Some(DropReason::GossipForged),
        ),
        forged("noise", &[0xee; 3], &pattern(600), malformed.0, malformed.1),
        // The message for a wrong password, unencrypted, as in the handshake.
        forged("a reject", &[2, 0, 1], &[3], malformed.0, malformed.1),
        // Later data of the other side is not at the sequence number that the kernel expects. The time limits of
        // weaved for a frame and of the kernel for an acknowledgment race.
        forged(
            "the head of a long frame",
            &[3, 0xff, 0],
            &pattern(100),
            &["no heartbeat from the remote", "connection timed out"],
            None,
        ),
    ]
}

impl Forged {
    fn goes_unnoticed(&self, lab: &Lab, mouth: &Site, ears: &Site, path: PathKind) -> Result<()> {
        let before = self.seen(mouth, ears)?;
        // After a reconnection from both sides there may be two for a moment.
        let (connection, _took) = wait_for("one control connection", PATIENCE, || {
            let found = sockets::tcp(ears.host.namespace(), PORT)?;
            Ok(match found.as_slice() {
                [only] => Look::Done(*only),
                _ => Look::NotYet(format!("{found:?}")),
            })
        })?;
        let ping = mouth.pinging(ears, OFTEN)?;
        wait_until("the ping runs", PATIENCE, || Ok(ping.answers() > 20))?;

        self.inject(lab, &mouth.host, &ears.host, connection)?;
        let begun = Instant::now();
        wait_for("the end is logged and counted", PATIENCE, || {
            let seen = self.seen(mouth, ears)?;
            Ok(if seen.told > before.told && seen.counted > before.counted {
                Look::Done(())
            } else {
                Look::NotYet(format!("{:?}", ears.host.status()?.drops))
            })
        })?;
        wait_for("another connection exists", promised(RECONNECTION), || {
            let found = sockets::tcp(ears.host.namespace(), PORT)?;
            ensure!(found.iter().any(|item| *item != connection), "{found:?}");
            Ok(Look::Done(()))
        })?;
        for (near, far) in [(mouth, ears), (ears, mouth)] {
            near.host.wait_path(&far.host, path, promised(RECONNECTION))?;
        }
        let took = begun.elapsed();
        ping.wait_answers(50, PATIENCE)?;
        let pings = ping.finish()?;
        println!(
            "{}, to {}: connected again after {took:.1?}; {} of {} pings lost",
            self.name,
            ears.host,
            pings.lost(),
            pings.sent
        );
        ensure!(pings.lost() <= LOST && pings.duplicates == 0, "{pings:?}");
        Ok(())
    }

    /// The injected bytes desynchronize both kernels: either may be the first to report the following silence
    fn seen(&self, mouth: &Site, ears: &Site) -> Result<Seen> {
        let mut told = 0;
        for site in [mouth, ears] {
            let log = fs::read_to_string(site.host.log_file())?;
            for reason in self.reasons {
                told += log.matches(&format!("ended: {reason}")).count() as u64;
            }
        }
        let counted = match self.counter {
            Some(reason) => ears.host.status()?.drops.get(&reason).copied().unwrap_or(0),
            None => told,
        };
        Ok(Seen { told, counted })
    }

    /// Injects the bytes at the next sequence number of one host, after its last segment
    fn inject(&self, lab: &Lab, mouth: &Host, ears: &Host, connection: Tcp) -> Result<()> {
        let leg = ears.leg_towards(mouth)?;
        let filter = format!(
            "tcp src port {} and dst port {} and src host {}",
            connection.remote.port(),
            connection.local.port(),
            connection.remote.ip()
        );
        let capturing = capture::start(ears.namespace(), &leg.device, &filter, &lab.files())?;
        let injector = Injector::open(mouth.namespace(), &mouth.leg_towards(ears)?.device)?;
        // An idle connection may be silent for longer than the patience: a new name is gossiped at once.
        let name = format!("port-{}", connection.remote.port().max(connection.local.port()));
        mouth.ctl(&["dns-add", "192.0.2.7", "-h", &name])?;
        let mut seen = 0;
        let mut since = Instant::now();
        let (forged, _took) = wait_for("a segment with bytes in it, then none", PATIENCE, || {
            let frames = capturing.frames_so_far()?;
            if frames.len() != seen {
                (seen, since) = (frames.len(), Instant::now());
            }
            let next = frames
                .iter()
                .rev()
                .find_map(|frame| next_tcp_segment(frame, &self.bytes));
            Ok(match next {
                Some(next) if since.elapsed() > PAUSE => Look::Done(next),
                Some(_) | None => Look::NotYet(format!("{seen} segments")),
            })
        })?;
        injector.send(&forged)?;
        capturing.stop()?;
        Ok(())
    }
}

/// Returns the number of reports in the log, and in the counters
struct Seen {
    told: u64,
    counted: u64,
}
