//! A dump costs CPU time for each flow, so no frequent task of weaved may ask for one.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use lab::judge::cpu::sleeps_of_thread;
use lab::requirement::Kernel;
use lab::site;
use lab::topology::Lab;
use lab::weave::Launch;
use model::PathKind;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "flow-dumps-while-idle",
    "unless a client asks, weaved reads all flows only every 30 s",
    act,
)
.on(Kernel::OpenVswitch);

/// Interval of the dumps that find changes by other programs
const DUMP_INTERVAL: Duration = Duration::from_secs(30);

/// Pause that separates two dumps; the thread sleeps several times within one
const GAP: Duration = Duration::from_secs(3);

fn act(lab: &mut Lab) -> Result<()> {
    let [near, far] = &site::full_mesh(lab, ["host1", "host2"], &Launch::plain(), PathKind::Fastdp)?;
    near.ping(far, |ping| ping)?;
    let pid = near.host.weaved_pid()?;

    // The set-up has asked for the status, which takes a dump too.
    std::thread::sleep(GAP);
    let begun = Instant::now();
    let mut sleeps = sleeps_of_thread(pid, "flow-dumps")?;
    let mut active_at: Option<Instant> = None;
    let mut dumps = 0;
    while begun.elapsed() < 2 * DUMP_INTERVAL {
        std::thread::sleep(Duration::from_millis(200));
        let latest = sleeps_of_thread(pid, "flow-dumps")?;
        if latest != sleeps {
            dumps += usize::from(active_at.is_none_or(|time| time.elapsed() > GAP));
            active_at = Some(Instant::now());
            sleeps = latest;
        }
    }
    // One of the two may fall on either side of the end, and a busy machine can split one.
    ensure!(
        (1..=4).contains(&dumps),
        "weaved has dumped the flows {dumps} times in a minute"
    );
    Ok(())
}
