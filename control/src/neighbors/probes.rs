//! Probes of both paths to a neighbor.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gossip::CALM_INTERVAL;
use model::PathKind;
use overlay::Health;
use path::probe::{Loss, Output, PathProbe, PathUse, ProbeConfig, ProbeReason, ProbeStatus, Transmit};
use rand::CryptoRng;

use super::params::PathParams;
use super::settings::Settings;
use super::traffic::BusyPaths;

/// Both probes; the kernel's path has one only if the parameters allow fastdp
pub(super) struct Probes {
    pub(super) fastdp: Option<PathProbe>,
    pub(super) sleeve: PathProbe,
    /// Largest size that the probe of fastdp tries
    fastdp_ceiling: u16,
    last_standby_ping: Option<Instant>,
    /// Last time at which a timer was overdue, because this host is busy
    last_overdue: Option<Instant>,
}

impl Probes {
    /// Returns probes that start immediately
    pub(super) fn new(
        params: &PathParams,
        settings: &Settings,
        slot: u16,
        rng: &mut dyn CryptoRng,
        now: Instant,
    ) -> Self {
        // Heartbeats to groups of neighbors are staggered, or they would overflow a socket buffer.
        let group = u32::from(slot / GROUP_SIZE);
        let config = ProbeConfig {
            interval: settings.heartbeat_interval,
            grid: Some(settings.heartbeat_grid + GROUP_DELAY * group),
            ceiling: settings.underlay_mtu,
            ..ProbeConfig::default()
        };
        let capable = params.allows_fastdp(settings.fastdp.capabilities());
        let fastdp = capable.then(|| PathProbe::new(config.clone(), rng.next_u64(), now));
        let sleeve = PathProbe::new(config, rng.next_u64(), now);
        Self {
            fastdp,
            sleeve,
            fastdp_ceiling: settings.underlay_mtu,
            last_standby_ping: None,
            last_overdue: None,
        }
    }

    pub(super) fn set_pace(&mut self, pace: Duration) {
        self.each(|probe| probe.set_pace(pace));
    }

    /// Stops all heartbeats and keeps the state of both paths
    pub(super) fn freeze(&mut self) {
        self.each(PathProbe::freeze);
    }

    /// Handles a sleeve heartbeat that was larger than the kernel sends
    pub(super) fn heartbeat_too_large(&mut self, size: u16, now: Instant) {
        self.sleeve.refused(size, now);
    }

    pub(super) fn network_changed(&mut self, ceiling: u16, now: Instant) {
        self.fastdp_ceiling = ceiling;
        self.each(|probe| probe.network_changed(ceiling, now));
    }

    /// Adapts the heartbeats of both paths to their use
    pub(super) fn set_use(&mut self, in_use: Option<PathKind>, busy: &BusyPaths, now: Instant) {
        // The other path may be needed soon.
        let is_in_doubt = match in_use {
            Some(PathKind::Fastdp) => self.fastdp.as_ref().is_some_and(PathProbe::is_in_doubt),
            Some(PathKind::Sleeve) => self.sleeve.is_in_doubt(),
            None => false,
        };
        let path_use = |kind| match in_use {
            Some(used) if used != kind && !is_in_doubt => PathUse::Standby,
            Some(used) if used == kind && busy.contains(kind) => PathUse::Busy,
            Some(_) | None => PathUse::Idle,
        };
        let idle_interval = busy.is_calm.then_some(CALM_INTERVAL);
        let fastdp = self.fastdp.iter_mut().map(|probe| (PathKind::Fastdp, probe));
        for (kind, probe) in fastdp.chain([(PathKind::Sleeve, &mut self.sleeve)]) {
            probe.set_idle_interval(idle_interval, now);
            probe.set_use(path_use(kind), now);
        }
    }

    /// Makes the neighbor leave the kernel's path as well, by [`Self::handle_standby_ping`]
    pub(super) fn tell_move_to_sleeve(&mut self, now: Instant) {
        self.sleeve.ping_now(now);
    }

    /// Handles a ping on the sleeve while the kernel's path is in use
    ///
    /// The neighbor sends several in a short time if the kernel's path failed, and no longer accepts frames there. It
    /// also does so if either host is busy: then the sleeve has no replies either, or those of the kernel's path still
    /// wait in a socket.
    pub(super) fn handle_standby_ping(&mut self, now: Instant) {
        self.note_overdue(now);
        let is_recent = |at| now.saturating_duration_since(at) < REPEATED;
        let is_repeated = self.last_standby_ping.replace(now).is_some_and(is_recent);
        let is_busy = self.sleeve.is_in_doubt() || self.last_overdue.is_some_and(is_recent);
        if let Some(probe) = &mut self.fastdp {
            probe.neighbor_checks_other(is_repeated && !is_busy, now);
        }
    }

    /// Returns true if this host runs late at this moment
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        let is_late = |due| now.saturating_duration_since(due) > OVERDUE;
        self.last_overdue == Some(now) || self.timeout().is_some_and(is_late)
    }

    fn note_overdue(&mut self, now: Instant) {
        if self.is_overdue(now) {
            self.last_overdue = Some(now);
        }
    }

    /// Measures the MTU of the kernel's path again
    pub(super) fn measure_fastdp(&mut self, ceiling: u16, now: Instant) {
        if let Some(probe) = &mut self.fastdp {
            probe.network_changed(ceiling, now);
        }
    }

    /// Keeps the measurement of the kernel's path within this size
    pub(super) fn limit_fastdp(&mut self, ceiling: u16, now: Instant) {
        if std::mem::replace(&mut self.fastdp_ceiling, ceiling) != ceiling {
            self.measure_fastdp(ceiling, now);
        }
    }

    /// Returns the probe of a path
    pub(super) const fn of(&self, kind: PathKind) -> Option<&PathProbe> {
        match kind {
            PathKind::Fastdp => self.fastdp.as_ref(),
            PathKind::Sleeve => Some(&self.sleeve),
        }
    }

    /// Returns the time of the last heartbeat on any path
    pub(super) fn last_heard(&self) -> Option<Instant> {
        self.all()
            .filter_map(|(_kind, probe)| probe.status().last_heard)
            .max()
    }

    /// Returns the time of the last reply on any path, or of the start before the first one
    pub(super) fn last_reply(&self) -> Instant {
        self.fastdp
            .iter()
            .map(PathProbe::last_reply)
            .fold(self.sleeve.last_reply(), Instant::max)
    }

    /// Has the pings on this path repeated even while it is down
    pub(super) fn insist_on(&mut self, kind: Option<PathKind>) {
        self.sleeve.set_persistent(kind == Some(PathKind::Sleeve));
        if let Some(probe) = &mut self.fastdp {
            probe.set_persistent(kind == Some(PathKind::Fastdp));
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.note_overdue(now);
        self.each(|probe| probe.handle_timeout(now));
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        let probes = self.fastdp.iter().chain([&self.sleeve]);
        probes.filter_map(|probe| Some(probe.poll_timeout()?.0)).min()
    }

    /// Returns the next heartbeat to send, and its path
    pub(super) fn poll_transmit(&mut self) -> Option<(PathKind, Transmit)> {
        let fastdp = self.fastdp.as_mut().and_then(transmit);
        match fastdp {
            Some(transmit) => Some((PathKind::Fastdp, transmit)),
            None => Some((PathKind::Sleeve, transmit(&mut self.sleeve)?)),
        }
    }

    /// Returns the health of the kernel's path with this encapsulation overhead, as input of the path choice
    pub(super) fn fastdp_health(&self, overhead: u16, now: Instant) -> Health {
        self.status(PathKind::Fastdp).map_or(Health::Unproven, |status| {
            health(&status, PathKind::Fastdp, overhead, now)
        })
    }

    /// Returns the same for the sleeve, which is up only if the latest ping has a reply, unless it is in use
    ///
    /// Otherwise frames would move to a path that failed together with the one in use.
    pub(super) fn sleeve_health(&self, is_in_use: bool, overhead: u16, now: Instant) -> Health {
        let status = self.sleeve.status();
        let up = status.up && (is_in_use || !self.sleeve.is_in_doubt());
        health(&ProbeStatus { up, ..status }, PathKind::Sleeve, overhead, now)
    }

    /// Returns the last good health of the kernel's path, for a neighbor whose kernel forwards without its weaved
    pub(super) fn health_without_weaved(&self, overhead: u16, now: Instant) -> Health {
        let status = self.status(PathKind::Fastdp);
        let status = status.map(|status| ProbeStatus {
            up: status.last_heard.is_some(),
            ..status
        });
        status.map_or(Health::Unproven, |status| {
            health(&status, PathKind::Fastdp, overhead, now)
        })
    }

    /// Returns true if the kernel's path is up, and the sleeve is not
    pub(super) fn has_only_fastdp(&self) -> bool {
        self.status(PathKind::Fastdp).is_some_and(|status| status.up) && !self.sleeve.status().up
    }

    /// Returns the time of the neighbor's last reply on the kernel's path
    pub(super) fn last_fastdp_reply(&self) -> Option<Instant> {
        self.status(PathKind::Fastdp)?.last_heard
    }

    /// Returns true if the neighbor's next heartbeat on the kernel's path is overdue
    pub(super) fn is_fastdp_silent(&self, now: Instant) -> bool {
        self.fastdp.as_ref().is_some_and(|probe| probe.is_silent(now))
    }

    pub(super) fn rtt(&self, kind: PathKind) -> Option<Duration> {
        self.status(kind)?.rtt
    }

    /// Returns the loss on each path that is up
    pub(super) fn loss(&self) -> BTreeMap<PathKind, api::Loss> {
        let loss = self.all().filter_map(|(kind, probe)| {
            let Loss {
                sent,
                lost,
                is_high: high,
            } = probe.loss()?;
            Some((kind, api::Loss { sent, lost, high }))
        });
        loss.collect()
    }

    /// Sends an additional ping on each path
    pub(super) fn ping_in_series(&mut self, series: u32, now: Instant) {
        self.each(|probe| probe.ping_in_series(series, now));
    }

    /// Returns the round trips of a series on each path
    pub(super) fn round_trips(&self, series: u32) -> impl Iterator<Item = (PathKind, Vec<Option<Duration>>)> {
        self.all()
            .map(move |(kind, probe)| (kind, probe.round_trips(series)))
    }

    fn all(&self) -> impl Iterator<Item = (PathKind, &PathProbe)> {
        let fastdp = self.fastdp.iter().map(|probe| (PathKind::Fastdp, probe));
        fastdp.chain([(PathKind::Sleeve, &self.sleeve)])
    }

    fn status(&self, kind: PathKind) -> Option<ProbeStatus> {
        self.of(kind).map(PathProbe::status)
    }

    fn each(&mut self, change: impl Fn(&mut PathProbe)) {
        self.fastdp.iter_mut().chain([&mut self.sleeve]).for_each(change);
    }
}

fn health(status: &ProbeStatus, kind: PathKind, overhead: u16, now: Instant) -> Health {
    match *status {
        ProbeStatus {
            up: true,
            mtu,
            rtt,
            reason,
            ..
        } => {
            // After an ICMP message with a small path MTU, even a forged one, the kernel's tunnel sends no larger
            // packets. The sleeve's socket ignores such messages and fragments large packets.
            let too_small = kind == PathKind::Fastdp && reason == Some(ProbeReason::TooSmall);
            let size = if too_small { Some(BELOW_FLOOR) } else { mtu };
            Health::Up {
                mtu: size.map(|size| size.saturating_sub(overhead)),
                rtt,
            }
        }
        ProbeStatus {
            reason: Some(ProbeReason::OneWay),
            ..
        } => Health::OneWay,
        ProbeStatus {
            last_heard: Some(at), ..
        } => Health::Down {
            silent: now.saturating_duration_since(at),
        },
        ProbeStatus { last_heard: None, .. } => Health::Unproven,
    }
}

/// Maximum time between two pings of a neighbor that changes its path
const REPEATED: Duration = Duration::from_secs(3);
/// Delay of a timer that only a busy host has
const OVERDUE: Duration = Duration::from_millis(50);
/// Size of an outer packet below all sizes that probes try
const BELOW_FLOOR: u16 = 575;
/// Number of neighbors that receive heartbeats at the same time
const GROUP_SIZE: u16 = 16;
/// Time between the heartbeats of two groups
const GROUP_DELAY: Duration = Duration::from_millis(8);

fn transmit(probe: &mut PathProbe) -> Option<Transmit> {
    // Changes are visible in the status of the probe.
    std::iter::from_fn(|| probe.poll_output()).find_map(|output| match output {
        Output::Transmit(transmit) => Some(transmit),
        Output::Changed(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use overlay::{ChooserConfig, Inputs, PathChooser};

    use super::*;

    #[test]
    fn moves_frames_to_the_sleeve_when_the_kernel_learned_a_tiny_path_mtu() {
        assert!(BELOW_FLOOR < ProbeConfig::default().floor);
        let now = Instant::now();
        let up = |mtu, reason| ProbeStatus {
            up: true,
            rtt: None,
            mtu,
            last_heard: Some(now),
            reason,
        };
        let mut chooser = PathChooser::new(ChooserConfig::default());
        let mut choose = |fastdp| {
            let inputs = Inputs {
                fastdp: health(&fastdp, PathKind::Fastdp, 50, now),
                sleeve: health(&up(Some(1500), None), PathKind::Sleeve, 62, now),
                there: true,
                ..Inputs::default()
            };
            chooser.update(inputs, now);
            chooser.choice().path
        };
        assert_eq!(choose(up(Some(1500), None)), Some(PathKind::Fastdp));
        assert_eq!(
            choose(up(None, Some(ProbeReason::TooSmall))),
            Some(PathKind::Sleeve)
        );
    }
}
