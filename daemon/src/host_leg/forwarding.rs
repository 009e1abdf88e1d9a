//! IPv6 forwarding for the network alone.
//!
//! The kernel has one switch for all devices. If weaved turns it on, a table drops the packets of other networks, and
//! a file beside the control socket records how to undo it. Like the sysctls, that record holds until the next boot.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use link::sysctl::{self, ipv6_devices_with, ipv6_setting};
use netfilter::tables::Tables;
use netfilter::transit::TransitGuard;
use options::{Ipv6Choice, WeavedOptions};
use serde::{Deserialize, Serialize};
use store::Mark;

/// Time for which a dropped packet is reported
const WARNING_TIME: Duration = Duration::from_secs(600);

/// The switch for forwarding, and its guard
#[derive(Debug)]
pub(crate) struct Ipv6Forwarding {
    guard: TransitGuard,
    record: PathBuf,
    /// None unless weaved has turned forwarding on
    earlier: Option<EarlierSettings>,
    has_ipv6: bool,
    has_services: bool,
    forwards_all: bool,
    dropped: u64,
    last_drop: Option<Instant>,
}

/// The devices on which the settings that the switch overwrites had unusual values
#[derive(Debug, Serialize, Deserialize)]
struct EarlierSettings {
    read_at: Mark,
    /// Devices with `accept_ra=2`
    accepting: Vec<String>,
    /// Devices with `forwarding=1`, which alone forwards nothing
    routers: Vec<String>,
    /// Devices with `force_forwarding=1`, whose packets Linux 6.17 forwards without the switch
    forced: Vec<String>,
}

impl Ipv6Forwarding {
    /// Takes over from an earlier run
    pub(crate) fn open(options: &WeavedOptions, socket: &Path, tables: Tables) -> Self {
        let guard = TransitGuard::new(tables);
        let record = socket.with_added_extension("forwarding");
        // The table also shows who has turned it on, if the file has ended with a container.
        let earlier = EarlierSettings::load(&record).or_else(|| {
            guard.exists().then(|| EarlierSettings {
                routers: Vec::new(),
                ..EarlierSettings::read()
            })
        });
        Self {
            guard,
            record,
            earlier,
            has_ipv6: options.ipv6_prefix != Ipv6Choice::Off,
            has_services: options.kubernetes,
            forwards_all: options.ipv6_forward_all,
            dropped: 0,
            last_drop: None,
        }
    }

    /// Turns forwarding on for a gateway, and undoes that otherwise
    pub(super) async fn follow(&mut self, is_gateway: bool, knows_prefix: bool) -> Result<()> {
        if self.forwards_all {
            self.disown().await?;
        }
        if !(is_gateway && self.has_ipv6) {
            return self.undo().await;
        }
        let turns_on = knows_prefix && sysctl::ipv6_flag("forwarding") == Some(false);
        if turns_on && !self.forwards_all && self.earlier.is_none() {
            let earlier = self.earlier.insert(EarlierSettings::read());
            if let Err(error) = fs::write(&self.record, serde_json::to_vec(earlier)?) {
                log::warn!(
                    "cannot write {}, so accept_ra may stay at 2: {error}",
                    self.record.display()
                );
            }
        }
        if let Some(earlier) = &self.earlier {
            let exempt = Vec::from_iter(earlier.forced.iter().filter_map(|name| name.parse().ok()));
            let guarded = self.guard.set(&exempt, self.has_services).await;
            guarded.context("cannot limit forwarding to the network (--ipv6-forward-all needs no rules)")?;
        }
        if !turns_on {
            return Ok(());
        }
        if let Err(error) = sysctl::forward_ipv6() {
            // A setting by hand will be the administrator's.
            self.disown().await?;
            return Err(error).context("containers reach only this host and each other; make this setting by hand, and restart weaved");
        }
        log::info!(
            "set net.ipv6.conf.all.forwarding=1, and accept_ra=2 on the devices that accept router advertisements"
        );
        Ok(())
    }

    /// Restores the sysctls if weaved has changed them; after a failure, the guard stays
    pub(crate) async fn undo(&mut self) -> Result<()> {
        if let Some(earlier) = &self.earlier {
            earlier.restore()?;
            log::info!("set net.ipv6.conf.all.forwarding=0 again");
        }
        self.disown().await
    }

    /// Returns true if the guard has dropped a packet recently
    pub(super) fn has_dropped(&mut self, now: Instant) -> bool {
        if self.earlier.is_none() {
            return false;
        }
        let dropped = self.guard.dropped();
        if dropped > std::mem::replace(&mut self.dropped, dropped) {
            self.last_drop = Some(now);
        }
        self.last_drop.is_some_and(|at| now < at + WARNING_TIME)
    }

    /// Leaves the sysctls to the administrator
    async fn disown(&mut self) -> Result<()> {
        let _missing = fs::remove_file(&self.record);
        self.last_drop = None;
        if self.earlier.take().is_some() {
            self.guard
                .remove()
                .await
                .context("cannot remove the rules that limit forwarding")?;
        }
        Ok(())
    }
}

impl EarlierSettings {
    fn read() -> Self {
        Self {
            read_at: Mark::now(),
            accepting: ipv6_devices_with("accept_ra", "2"),
            routers: ipv6_devices_with("forwarding", "1"),
            forced: ipv6_devices_with("force_forwarding", "1"),
        }
    }

    /// Returns none for a record of an earlier boot
    fn load(path: &Path) -> Option<Self> {
        let stored: Self = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
        stored.read_at.elapsed().map(|_age| stored)
    }

    fn restore(&self) -> Result<()> {
        let mut settings = vec![ipv6_setting("all", "forwarding", "0")];
        settings.extend(
            self.routers
                .iter()
                .map(|device| ipv6_setting(device, "forwarding", "1")),
        );
        settings.extend(
            self.forced
                .iter()
                .map(|device| ipv6_setting(device, "force_forwarding", "1")),
        );
        // This includes later devices, which have inherited the value from `default`.
        let raised = ipv6_devices_with("accept_ra", "2")
            .into_iter()
            .filter(|device| !self.accepting.contains(device));
        settings.extend(raised.map(|device| ipv6_setting(&device, "accept_ra", "1")));
        let failure = sysctl::write(&settings).warnings.into_iter().next();
        failure
            .map_or(Ok(()), Err)
            .context("cannot turn IPv6 forwarding off again")
    }
}
