//! The ranking of devices by their recent traffic.
//!
//! Adding or removing them holds the kernel's lock for devices, also at the end of weaved. So only busy ports get them,
//! and never while a container starts.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Maximum number of ports with the programs
pub(super) const MAX_PORTS: usize = 32;

/// Frames per second, in both directions together, from which a port may have a busy flow
const BUSY: u64 = 128;

/// Time that counts for a reading, at least: a few frames between two close ones are no high rate
const MIN_MILLIS: u128 = 1000;

/// Time for which a port keeps the programs after it was busy
const HOLD: Duration = Duration::from_secs(300);

/// Factor by which a port must be busier than another one to take its place
const ADVANTAGE: u64 = 4;

/// Time in which the remembered rate of a port falls to a half
const HALF_LIFE: Duration = Duration::from_secs(30);

/// Recent traffic of devices, by their names
#[derive(Debug, Default)]
pub(super) struct Activity {
    read_at: Option<Instant>,
    devices: BTreeMap<String, Device>,
}

#[derive(Debug)]
struct Device {
    frames: u64,
    /// Highest recent rate above [`BUSY`], and its time
    peak: Option<(u64, Instant)>,
}

impl Activity {
    /// Records the counters of all devices; returns true if one is or was busy
    pub(super) fn record<'a>(
        &mut self,
        counters: impl Iterator<Item = (&'a str, u64)>,
        now: Instant,
    ) -> bool {
        let passed = self.read_at.replace(now).map(|before| now - before);
        let millis = passed.unwrap_or_default().as_millis().max(MIN_MILLIS) as u64;
        let mut before = std::mem::take(&mut self.devices);
        let mut was_busy = false;
        for (name, frames) in counters {
            let new = || (name.to_owned(), Device { frames, peak: None });
            let (name, mut device) = before.remove_entry(name).unwrap_or_else(new);
            let rate = frames.saturating_sub(device.frames).saturating_mul(1000) / millis;
            was_busy |= device.peak.is_some() || rate >= BUSY;
            device.frames = frames;
            device.peak.take_if(|(_rate, at)| now - *at > HOLD);
            if rate >= BUSY.max(device.rate(now)) {
                device.peak = Some((rate, now));
            }
            self.devices.insert(name, device);
        }
        was_busy || before.values().any(|gone| gone.peak.is_some())
    }

    /// Returns the ports that should have the programs; each comes with its name, and whether it has them
    pub(super) fn choose<'a, T>(&self, ports: impl Iterator<Item = (T, &'a str, bool)>) -> Vec<T> {
        let busy = ports.filter_map(|(port, name, has_them)| {
            let device = self.devices.get(name).filter(|device| device.peak.is_some())?;
            let weight = if has_them { ADVANTAGE } else { 1 };
            Some((port, device.rate(self.read_at?).saturating_mul(weight)))
        });
        let mut busy: Vec<(T, u64)> = busy.collect();
        busy.sort_by_key(|(_port, rate)| Reverse(*rate));
        busy.into_iter().take(MAX_PORTS).map(|(port, _)| port).collect()
    }
}

impl Device {
    fn rate(&self, now: Instant) -> u64 {
        let decayed = |(rate, at): (u64, Instant)| rate >> ((now - at).as_secs() / HALF_LIFE.as_secs());
        self.peak.map_or(0, decayed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Devices that are named after their numbers
    struct Host {
        activity: Activity,
        now: Instant,
        frames: Vec<(String, u64)>,
        chosen: Vec<usize>,
    }

    impl Host {
        fn new(ports: usize) -> Self {
            let mut host = Self {
                activity: Activity::default(),
                now: Instant::now(),
                frames: (0..ports).map(|port| (port.to_string(), 1 << 40)).collect(),
                chosen: Vec::new(),
            };
            assert!(!host.second(|_port| 0));
            host
        }

        fn second(&mut self, rate: impl Fn(usize) -> u64) -> bool {
            self.now += Duration::from_secs(1);
            for (port, (_name, frames)) in self.frames.iter_mut().enumerate() {
                *frames += rate(port);
            }
            let counters = || self.frames.iter().map(|(name, frames)| (name.as_str(), *frames));
            let is_due = self.activity.record(counters(), self.now);
            let ports = counters().enumerate();
            let ports = ports.map(|(port, (name, _))| (port, name, self.chosen.contains(&port)));
            self.chosen = self.activity.choose(ports);
            is_due
        }
    }

    #[test]
    fn port_has_the_programs_from_its_first_busy_second_until_the_hold_ends() {
        let mut host = Host::new(2);
        assert!(host.second(|port| BUSY - 1 + port as u64));
        for _ in 0..HOLD.as_secs() {
            assert!(host.second(|_port| 0));
            assert_eq!(host.chosen, [1]);
        }
        assert!(host.second(|_port| 0) && host.chosen.is_empty());
        assert!(!host.second(|_port| 0));
    }

    #[test]
    fn port_that_stays_busy_keeps_the_programs_after_any_peak() {
        let mut host = Host::new(1);
        host.second(|_port| 10_000_000);
        for _ in 0..2 * HOLD.as_secs() {
            host.second(|_port| BUSY);
            assert_eq!(host.chosen, [0]);
        }
    }

    #[test]
    fn only_a_much_busier_port_takes_the_place_of_another() {
        let mut host = Host::new(MAX_PORTS + 1);
        for (last, is_chosen) in [(0, false), (3999, false), (4001, true)] {
            host.second(|port| if port == MAX_PORTS { last } else { 1000 });
            assert_eq!(host.chosen.len(), MAX_PORTS);
            assert_eq!(host.chosen.contains(&MAX_PORTS), is_chosen, "{last}");
        }
    }
}
