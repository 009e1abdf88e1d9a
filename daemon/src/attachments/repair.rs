//! Repair of container interfaces after changes by other programs.

use std::collections::BTreeSet;
use std::time::Duration;

use api::{RepairKind, catalog};
use dataplane::Devices;
use endpoints::life_cycle::{Event, Phase};
use ipnetwork::IpNetwork;
use link::transient::is_transient;
use link::{AttachError, History, LinkKind, LinkState, Links, NamespaceChange, NetnsRef, Shaping};
use model::{IfName, Mac};
use service::repairs::Repairs;

use super::ensure::{Change, EnsureError, InterfaceSpec, Purpose};
use super::{Attachments, Record, alias, record, text};
use crate::registry::Key;

/// Time for which a check waits for the change of an interface, which may wait for other hosts or the disk
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// Containers to check inside
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All of them
    All,
    /// Containers in the namespaces with these ids
    In(BTreeSet<i32>),
}

impl Scope {
    pub(crate) const NONE: Self = Self::In(BTreeSet::new());

    /// Returns true if the check includes the namespace with this id
    pub(crate) fn includes(&self, netns: Option<i32>) -> bool {
        match self {
            Self::All => true,
            Self::In(numbers) => netns.is_some_and(|netns| numbers.contains(&netns)),
        }
    }

    pub(crate) fn add(&mut self, change: NamespaceChange) {
        match (&mut *self, change) {
            (Self::In(numbers), NamespaceChange::In(number)) => drop(numbers.insert(number)),
            (Self::In(_), NamespaceChange::Overrun) => *self = Self::All,
            (Self::All, _) => {}
        }
    }
}

impl Attachments {
    /// Checks the host end of each container, and the container itself if that end has a fault or `scope` includes it
    ///
    /// Returns false if a transient error or a long change prevented a check.
    pub(crate) async fn reconcile(&self, devices: &Devices, scope: &Scope, repairs: &Repairs) -> bool {
        let inner = &*self.0;
        let mut is_complete = true;
        for record in self.records().iter() {
            let index = record.location.as_ref().map(|location| location.host_index);
            let host = devices.find(&record.host_if, index);
            if let Some(host) = host {
                let is_intact = host.running
                    && host.master == Some(devices.switch)
                    && host.mtu == u32::from(inner.mtu)
                    && index.is_some();
                if record.netns.is_none() || (is_intact && !scope.includes(host.peer_netns)) {
                    continue;
                }
            }
            let locked = tokio::time::timeout(LOCK_TIMEOUT, inner.registry.locks.interface(&record.id));
            let Ok(_guard) = locked.await else {
                is_complete = false;
                continue;
            };
            let is_checked = match (self.record(&record.id), host) {
                (None, _) => true,
                (Some(record), Some(_)) => self.repair(&record, repairs).await,
                (Some(record), None) => self.restore_missing(&record, devices, repairs).await,
            };
            if !is_checked {
                return false;
            }
        }
        let records = self.records();
        repairs.retain(catalog::CONTAINER, |key| {
            records.iter().any(|known| known.id.key().as_str() == key)
        });
        is_complete
    }

    /// Handles the removal of a device, which may have belonged to a container that ended
    pub(crate) async fn device_removed(&self, name: &IfName, repairs: &Repairs) {
        // An interface has its lock before its device, and its record only later.
        let locked = self
            .0
            .registry
            .locks
            .keys()
            .into_iter()
            .find_map(|key| match key {
                Key::Interface(id) => (id.host_end() == *name).then_some(id),
                Key::Namespace(_) | Key::Address(_) => None,
            });
        let has_it = |record: &Record| record.host_if == *name;
        let recorded = self.records().iter().find(|record| has_it(record)).cloned();
        let Some(id) = recorded.map(|record| record.id).or(locked) else {
            return;
        };
        let _guard = self.0.registry.locks.interface(&id).await;
        if let Some(record) = self.record(&id).filter(has_it) {
            self.restore_or_remove(&record, repairs).await;
        }
    }

    /// Restores a deleted interface, or detaches its container if that ended; returns false after a transient error
    async fn restore_or_remove(&self, record: &Record, repairs: &Repairs) -> bool {
        // Another device may have got the name meanwhile: the container was detached and attached again.
        let found = self.0.links.index(&record.host_if).await;
        if found != Ok(None) {
            return found.is_ok();
        }
        let container_runs = record::is_running(record);
        if self.handle(&record.id, Event::Lost { container_runs }).await == Ok(Phase::Attached) {
            return self.repair(record, repairs).await;
        }
        log::info!(
            "the interface of container {} was deleted; the container is detached",
            record.id
        );
        true
    }

    /// Restores a host end that does not exist under its name; returns false after a transient error
    async fn restore_missing(&self, record: &Record, devices: &Devices, repairs: &Repairs) -> bool {
        let inner = &*self.0;
        match self.find_renamed(record, devices).await {
            None => return self.restore_or_remove(record, repairs).await,
            Some(device) => match inner.links.rename(device.index, &record.host_if).await {
                Ok(()) => repairs.done(RepairKind::Port, &record.host_if, "was renamed"),
                Err(error) => log::warn!("{} cannot be renamed to {}: {error}", device.name, record.host_if),
            },
        }
        true
    }

    /// Returns the host end of a container under its current name; after a deletion, another device may have its index
    async fn find_renamed<'a>(&self, record: &Record, devices: &'a Devices) -> Option<&'a LinkState> {
        let links = &self.0.links;
        let index = record.location.as_ref()?.host_index;
        let device = devices.all.iter().find(|device| device.index == index)?;
        let netns = NetnsRef::Path(record.netns.clone()?).open().ok()?;
        let inside = Links::open_in(&netns).await.ok()?;
        let end = inside.link(&record.container_if).await.ok()??;
        let are_pair = link::are_pair(links, &netns, device, &end).await;
        are_pair.is_ok_and(|are_pair| are_pair).then_some(device)
    }

    /// Restores the interface of a container, and reports a failure as a problem; returns false after a transient error
    async fn repair(&self, record: &Record, repairs: &Repairs) -> bool {
        // The wanted state of the host keeps its port down.
        if record.is_muted {
            return true;
        }
        let Some(record) = &self.follow_prefix(record).await else {
            return false;
        };
        let id = &record.id;
        let problem = match self.try_to_repair(record, repairs).await {
            Err(error) if is_transient(&error) => {
                log::warn!(
                    "cannot check container {id}: {:#}; weaved tries again",
                    anyhow::Error::from(error)
                );
                return false;
            }
            // The container ended meanwhile.
            Ok(()) | Err(EnsureError::Attach(AttachError::Netns(_) | AttachError::OtherNetns(_))) => None,
            Err(error) => {
                let error = anyhow::Error::from(error);
                Some(format!(
                    "the container is cut off, and its interface cannot be restored: {error:#}; try weavectl attach"
                ))
            }
        };
        repairs.report(catalog::CONTAINER, id.key(), problem);
        true
    }

    async fn try_to_repair(&self, before: &Record, repairs: &Repairs) -> Result<(), EnsureError> {
        let links = &self.0.links;
        let Some(netns) = before.netns.clone().map(NetnsRef::Path) else {
            return Ok(());
        };
        let last = before.location.clone();
        let (earlier_losses, mut restored) = last
            .map(|last| (last.carrier_losses, last.restored))
            .unwrap_or_default();
        withdraw_moved(before, &netns, &mut restored).await?;
        let carrier_losses = links
            .carrier_losses(&before.host_if)
            .await
            .map_err(AttachError::from)?;
        let was_down = earlier_losses.is_some() && earlier_losses != carrier_losses;
        // Before the first check of this run, the interface may have been down, which takes its IPv6 addresses.
        let mut removable = before.addresses.clone();
        removable.retain(|address| address.is_ipv4() || earlier_losses.is_some());
        let history = History {
            was_down,
            is_pod: before.pod.is_some(),
            addresses: &removable,
            handed_over: &before.handed_over,
        };
        let purpose = Purpose::Repair {
            history,
            repairs,
            is_first: earlier_losses.is_none(),
        };
        // The container may have turned IPv6 on again.
        let mut wanted = before.clone();
        wanted.derive_ipv6(before.ipv6_prefix);
        let spec = |mac| InterfaceSpec {
            mac: Some(mac),
            ..InterfaceSpec::of(&wanted)
        };
        let mut record = wanted.clone();
        let change = match self.ensure(&mut record, spec(before.mac), purpose).await {
            Err(EnsureError::Attach(obstacle)) => {
                let Some(mac) = self.resolve(before, &netns, obstacle).await? else {
                    return Ok(());
                };
                self.ensure(&mut record, spec(mac), purpose).await?
            }
            other => other?,
        };
        self.keep_shaping(&mut record, &change).await;
        let added = change.added();
        if !added.is_empty()
            || record.handed_over != before.handed_over
            || record.given_mac != before.given_mac
        {
            alias::write(&record, links).await;
        }
        if !added.is_empty() {
            log::info!("container {} has {} again", record.id, text(added));
            change.announce(&record, added).await;
        }
        restored.retain(|address| !added.contains(address));
        restored.extend(added);
        if let Some(location) = &mut record.location {
            (location.carrier_losses, location.restored) = (carrier_losses, restored);
        }
        let stored = |record: &Record| Record {
            location: None,
            ..record.clone()
        };
        if stored(&record) != stored(before) {
            self.0.registry.update(&record).later();
        } else if record != *before {
            self.0.registry.publish(&record);
        }
        Ok(())
    }

    /// Notes the limits that other plugins have put on an interface of a runtime, or restores them on a new one
    async fn keep_shaping(&self, record: &mut Record, change: &Change) {
        let links = &self.0.links;
        let Some(location) = record
            .location
            .as_ref()
            .filter(|_location| record.network.is_some())
        else {
            return;
        };
        if matches!(change, Change::Applied(attached) if attached.created) {
            let (bucket, redirect) = (record.bucket.clone(), record.redirect.clone());
            if let Err(error) = links
                .shape(location.host_index, &Shaping { bucket, redirect })
                .await
            {
                log::warn!(
                    "container {} has lost the limits of its bandwidth: {error}",
                    record.id
                );
            }
        } else if let Ok(found) = links.shaping(location.host_index, record.bucket.as_deref()).await {
            (record.bucket, record.redirect) = (found.bucket, found.redirect);
        }
    }

    /// Removes the cause of a failed repair; returns the MAC address for the next attempt, or none while the runtime of
    /// the container changes the interface
    async fn resolve(
        &self,
        record: &Record,
        netns: &NetnsRef,
        error: AttachError,
    ) -> Result<Option<Mac>, AttachError> {
        let links = &self.0.links;
        match error {
            // A program in the container changed the MAC address.
            AttachError::OtherMac { found, .. } => Ok(Some(found)),
            // One end has moved. An end in the host's namespace belongs to a runtime that removes it or will move it
            // in. A move leaves it down, so one that is up elsewhere is in use.
            AttachError::OtherHostInterface { name, .. } => {
                let host = links.link(&name).await?;
                if host.is_none_or(|host| host.peer_netns.is_none() || host.running) {
                    return Ok(None);
                }
                links.delete(&name).await?;
                Ok(Some(record.mac))
            }
            // This may be the container end of a pair whose host end is gone.
            AttachError::OtherInterface { name, .. } => {
                let inside = Links::open_in(&netns.open()?).await?;
                let found = inside.link(&name).await?;
                let is_ours =
                    found.is_some_and(|end| end.kind == LinkKind::Veth && end.mac == Some(record.mac));
                Ok((is_ours && inside.delete(&name).await?).then_some(record.mac))
            }
            AttachError::Netns(_)
            | AttachError::OtherNetns(_)
            | AttachError::Open(_)
            | AttachError::Read(_)
            | AttachError::Overlap { .. }
            | AttachError::NotAnAddress(_)
            | AttachError::Step { .. } => Err(error),
        }
    }
}

/// Removes the addresses of earlier repairs that a device on top of the interface has now
///
/// The repair came between two commands of the container's owner, and its route would win.
async fn withdraw_moved(
    record: &Record,
    netns: &NetnsRef,
    restored: &mut Vec<IpNetwork>,
) -> Result<(), AttachError> {
    if restored.is_empty() {
        return Ok(());
    }
    let inside = Links::open_in(&netns.open()?).await?;
    let devices = inside.list().await?;
    let Some(end) = devices.iter().find(|device| device.name == record.container_if) else {
        return Ok(());
    };
    let on_top = devices.iter().filter(|device| {
        Some(device.index) == end.master || (device.peer, device.peer_netns) == (Some(end.index), None)
    });
    let theirs: Vec<_> = on_top
        .flat_map(|device| &device.addresses)
        .map(IpNetwork::ip)
        .collect();
    let moved: Vec<_> = restored
        .extract_if(.., |address| theirs.contains(&address.ip()))
        .collect();
    for address in moved {
        inside.remove_address(&end.name, address).await?;
    }
    Ok(())
}
