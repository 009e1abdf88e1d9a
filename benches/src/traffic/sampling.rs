//! One shape in several networks, which take turns in each tick, so that other load hits them alike.

use std::sync::atomic::{AtomicU16, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

use super::application::Programs;
use super::clock;
use super::costs::ShapeCosts;
use super::counters::Counters;
use super::generator::Generator;
use super::network::{Layout, Network};
use super::shape::{Churn, Pattern, Shape, Source};
use crate::series::Series;

const TICK: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);
const TICKS_PER_SECOND: usize = 10;
const ADDRESSES_PER_SECOND: u32 = 5;
/// Samples of a weaved without traffic
const RESTING_SECONDS: usize = 7;
/// Silence before a burst: Open vSwitch has sorted its masks twice by then
const PAUSE: Duration = Duration::from_secs(9);

/// Each shape has a port of its own, so it meets no connection of an earlier one
static NEXT_PORT: AtomicU16 = AtomicU16::new(5000);

/// Traffic in one network
pub(super) trait Load {
    /// Does what is due in a tick
    fn tick(&mut self) -> Result<()>;

    /// Returns the work of clients and servers so far
    fn work(&mut self) -> Result<Work>;
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Work {
    pub(super) requests: f64,
    pub(super) nanoseconds: f64,
}

/// Lengths of a measurement
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    warm_up_ticks: usize,
    samples: u16,
    ticks_of_sample: usize,
    pause: Duration,
}

impl Schedule {
    /// For the instructions of a rival, which are the same in each tick once TCP has opened its window
    pub(super) const BRIEF: Self = Self {
        warm_up_ticks: 4,
        samples: 5,
        ticks_of_sample: 1,
        pause: Duration::ZERO,
    };

    /// Returns the schedule for weaved, with a sample for each of these seconds
    pub(super) fn of(shape: &Shape, seconds: u16) -> Self {
        let steady = Self {
            // The ports have their programs by then, and Open vSwitch has sorted its masks.
            warm_up_ticks: 5 * TICKS_PER_SECOND,
            samples: seconds,
            ticks_of_sample: TICKS_PER_SECOND,
            pause: Duration::ZERO,
        };
        match shape.traffic.source {
            Source::Generator(Pattern::Burst { .. }) => Self {
                samples: 2,
                pause: PAUSE,
                ..Self::BRIEF
            },
            // Only the upkeep of leases makes the instructions of one second differ from those of the next.
            Source::Generator(_) if shape.hosts.lacks_accelerator && super::counts_instructions() => Self {
                samples: seconds.min(2),
                ..steady
            },
            Source::Generator(_) | Source::Application(_) => steady,
        }
    }
}

/// Measures a shape in these networks, and adds the samples to `costs`
pub(super) fn sample(
    shape: &Shape,
    networks: &[&Network],
    schedule: Schedule,
    costs: &mut ShapeCosts,
) -> Result<()> {
    networks
        .iter()
        .try_for_each(|network| network.prepare(shape.traffic))?;
    let weaved = networks
        .iter()
        .copied()
        .find(|network| network.layout == Layout::Weaved);
    thread::scope(|scope| {
        // The load has a thread of its own, because it changes the namespace and the core of that.
        let load = scope.spawn(|| Turns::open(shape, networks)?.sample(schedule, weaved, costs));
        if let Some(network) = weaved.filter(|_network| shape.churn.is_some()) {
            while !load.is_finished() {
                pass_second(shape, network)?;
            }
        }
        load.join()
            .map_err(|_panic| anyhow!("the thread of the load panicked"))?
    })
}

/// Returns the share of a core that the daemons take without the traffic of a shape, but with its churn
pub(super) fn resting_rate(shape: &Shape, weaved: &Network) -> Result<f64> {
    weaved.prepare(shape.traffic)?;
    let mut rates = Series::default();
    for _second in 0..RESTING_SECONDS {
        let begun = Instant::now();
        let before = clock::of_processes(&weaved.daemons)?;
        pass_second(shape, weaved)?;
        rates.push((clock::of_processes(&weaved.daemons)? - before) / begun.elapsed().as_nanos() as f64);
    }
    // A mean would include what is left to do after the setup, and so make the traffic look cheaper.
    rates.median().context("no samples")
}

/// Takes a second, with the churn of a shape
fn pass_second(shape: &Shape, weaved: &Network) -> Result<()> {
    let begun = Instant::now();
    match shape.churn {
        Some(Churn::Pods) => weaved.start_pod()?,
        Some(Churn::Addresses) => {
            for number in 0..ADDRESSES_PER_SECOND {
                thread::sleep((SECOND * number / ADDRESSES_PER_SECOND).saturating_sub(begun.elapsed()));
                weaved.look_up_new_address()?;
            }
        }
        None => {}
    }
    thread::sleep(SECOND.saturating_sub(begun.elapsed()));
    Ok(())
}

struct Turns<'a> {
    loads: Vec<(Layout, Box<dyn Load + 'a>)>,
    ticks: usize,
}

impl<'a> Turns<'a> {
    fn open(shape: &Shape, networks: &[&'a Network]) -> Result<Self> {
        // Cores differ in their speed from moment to moment. The applications inherit this one.
        let mut core = CpuSet::new();
        core.set(sched_getcpu()?)?;
        sched_setaffinity(Pid::from_raw(0), &core)?;
        let port = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
        let mut loads = Vec::new();
        for network in networks {
            let load: Box<dyn Load> = match shape.traffic.source {
                Source::Generator(pattern) => Box::new(Generator::open(network, shape, pattern, port)?),
                Source::Application(application) => Box::new(Programs::start(
                    network,
                    shape.traffic.destination,
                    application,
                    port,
                )?),
            };
            loads.push((network.layout, load));
        }
        Ok(Self { loads, ticks: 0 })
    }

    fn sample(mut self, schedule: Schedule, weaved: Option<&Network>, costs: &mut ShapeCosts) -> Result<()> {
        let daemons = weaved
            .map(|network| network.daemons.as_slice())
            .unwrap_or_default();
        let read_counters = || weaved.map(|network| Counters::read(&network.nodes)).transpose();
        self.run(schedule.warm_up_ticks)?;
        let first_counters = read_counters()?;
        for _sample in 0..schedule.samples {
            thread::sleep(schedule.pause);
            let begun = Instant::now();
            let daemons_before = clock::of_processes(daemons)?;
            let earlier_work = self.loads.iter_mut().map(|(_layout, load)| load.work());
            let earlier_work = earlier_work.collect::<Result<Vec<_>>>()?;
            self.run(schedule.ticks_of_sample)?;
            for ((layout, load), before) in self.loads.iter_mut().zip(earlier_work) {
                let after = load.work()?;
                let requests = after.requests - before.requests;
                ensure!(requests > 0.0, "{layout:?} has served no request");
                costs
                    .ends
                    .entry(*layout)
                    .or_default()
                    .push((after.nanoseconds - before.nanoseconds) / requests);
                if *layout == Layout::Weaved {
                    costs
                        .daemons
                        .push((clock::of_processes(daemons)? - daemons_before) / requests);
                    costs
                        .requests_per_second
                        .push(requests / begun.elapsed().as_secs_f64());
                }
            }
        }
        if let Some((first, last)) = first_counters.zip(read_counters()?) {
            costs.shares = last.shares_since(first)?;
        }
        Ok(())
    }

    fn run(&mut self, ticks: usize) -> Result<()> {
        let mut due = Instant::now();
        for _tick in 0..ticks {
            // The first turn after the sleep finds cold caches, so each network has it as often.
            let count = self.loads.len();
            for turn in 0..count {
                let (layout, load) = &mut self.loads[(self.ticks + turn) % count];
                load.tick().with_context(|| format!("{layout:?}"))?;
            }
            self.ticks += 1;
            due += TICK;
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        Ok(())
    }
}
