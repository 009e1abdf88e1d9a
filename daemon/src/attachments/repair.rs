//! Repair of container interfaces after changes by other programs.

use std::collections::BTreeSet;

use api::{ProblemKind, RepairKind};
use dataplane::datapath::Devices;
use ipnetwork::IpNetwork;
use link::{Attach, AttachError, AttachPlan, LinkKind, LinkState, Links, NamespaceChange, NetnsRef, Step};
use model::{ContainerId, IfName};
use service::repairs::Repairs;

use super::locations::Location;
use super::{Attachments, Record, text};
use crate::transient::is_transient;

/// Containers to check inside
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All of them
    All,
    /// Containers in the namespaces with these ids
    In(BTreeSet<i32>),
}

impl Scope {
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
    /// Returns false if a transient error prevented a check.
    pub(crate) async fn reconcile(&self, devices: &Devices, scope: &Scope, repairs: &Repairs) -> bool {
        let inner = &*self.0;
        let records = inner.published.load_full();
        for record in records.values() {
            let index = inner
                .locations
                .get(&record.id)
                .map(|location| location.host_index);
            let Some(host) = devices.find(&record.host_if, index) else {
                if !self.restore_missing(record, devices, repairs).await {
                    return false;
                }
                continue;
            };
            let is_intact = host.running
                && host.master == Some(devices.switch)
                && host.mtu == u32::from(inner.mtu)
                && index.is_some();
            if record.netns.is_some()
                && (!is_intact || scope.includes(host.peer_netns))
                && !self.repair(&record.id, repairs).await
            {
                return false;
            }
        }
        let records = inner.published.load_full();
        repairs.retain_problems(ProblemKind::Container, |id| {
            records.keys().any(|known| known.as_str() == id)
        });
        true
    }

    /// Restores a host end that does not exist under its name; returns false after a transient error
    async fn restore_missing(&self, record: &Record, devices: &Devices, repairs: &Repairs) -> bool {
        let inner = &*self.0;
        match self.find_renamed(record, devices).await {
            None => return self.device_removed(&record.host_if, repairs).await,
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
        let index = self.0.locations.get(&record.id)?.host_index;
        let device = devices.all.iter().find(|device| device.index == index)?;
        let netns = NetnsRef::Path(record.netns.clone()?).open().ok()?;
        let inside = Links::open_in(&netns).await.ok()?;
        let end = inside.link(&record.container_if).await.ok()??;
        let are_pair = link::are_pair(links, &netns, device, &end).await;
        are_pair.is_ok_and(|are_pair| are_pair).then_some(device)
    }

    /// Restores the interface of a container, and reports a failure as a problem; returns false after a transient error
    pub(super) async fn repair(&self, id: &ContainerId, repairs: &Repairs) -> bool {
        let problem = match self.try_to_repair(id, repairs).await {
            Err(error) if is_transient(&error) => {
                log::warn!(
                    "cannot check container {id}: {:#}; weaved tries again",
                    anyhow::Error::from(error)
                );
                return false;
            }
            // The container ended meanwhile.
            Ok(()) | Err(AttachError::Netns(_) | AttachError::OtherNetns(_)) => None,
            Err(error) => {
                let error = anyhow::Error::from(error);
                Some(format!(
                    "the container is cut off, and its interface cannot be restored: {error:#}; try weavectl attach"
                ))
            }
        };
        repairs.set_problem(ProblemKind::Container, id, problem);
        true
    }

    async fn try_to_repair(&self, id: &ContainerId, repairs: &Repairs) -> Result<(), AttachError> {
        let inner = &*self.0;
        let mut records = inner.records.lock().await;
        let Some(record) = records.get(id).cloned() else {
            return Ok(());
        };
        let Some(netns) = record.netns.clone().map(NetnsRef::Path) else {
            return Ok(());
        };
        let last = inner.locations.get(id);
        let (earlier_losses, mut restored) = last
            .map(|last| (last.carrier_losses, last.restored))
            .unwrap_or_default();
        withdraw_moved(&record, &netns, &mut restored).await?;
        let carrier_losses = inner.links.carrier_losses(&record.host_if).await?;
        let was_down = earlier_losses.is_some() && earlier_losses != carrier_losses;
        let locate = |netns, host_index, restored| {
            inner.locations.insert(
                id,
                Location {
                    netns,
                    host_index,
                    carrier_losses,
                    restored,
                },
            );
        };
        let Some(plan) = self.plan(&record, &netns, was_down).await? else {
            return Ok(());
        };
        let host = inner.links.link(&record.host_if).await?;
        if let Some(host) = &host
            && plan.steps().is_empty()
            && *plan.container_if() == record.container_if
            && inner.datapath.has_port(host)
        {
            locate(plan.netns(), host.index, restored);
            return Ok(());
        }
        let attached = plan.apply(&inner.links).await?;
        // The steps after the creation of an interface are no faults of their own.
        let faults = plan
            .steps()
            .iter()
            .filter(|step| !attached.created || matches!(step, Step::CreatePair));
        for (kind, found) in faults.filter_map(repair_of) {
            repairs.done(kind, format_args!("container {id}"), found);
        }
        restored.retain(|address| !attached.added.contains(address));
        restored.extend(&attached.added);
        locate(attached.netns(), attached.host_index, restored);
        // A datapath needs separate requests for its ports.
        let joined = match host.filter(|_host| !attached.created) {
            Some(host) => inner.datapath.restore_port(&host, repairs).await,
            None => inner.datapath.join(&record.host_if).await,
        };
        if let Err(error) = joined {
            log::error!("container {id} is cut off: {error:#}");
        }
        if !attached.added.is_empty() {
            record.write_label(&inner.links).await;
            log::info!("container {id} has {} again", text(&attached.added));
            if let Err(error) = attached.announce().await {
                log::warn!("container {id}: {error}");
            }
        }
        if (record.mac, &record.container_if) != (attached.mac, &attached.container_if) {
            let record = Record {
                mac: attached.mac,
                container_if: attached.container_if.clone(),
                ..record
            };
            inner.store.put_attachment(id.as_str(), &record).later();
            records.insert(id.clone(), record);
            inner.publish(&records);
        }
        Ok(())
    }

    /// Plans the missing steps; returns none while the runtime of the container changes the interface
    async fn plan(
        &self,
        record: &Record,
        netns: &NetnsRef,
        was_down: bool,
    ) -> Result<Option<AttachPlan>, AttachError> {
        let inner = &*self.0;
        let attach = |mac| Attach {
            netns: netns.clone(),
            host_if: record.host_if.clone(),
            container_if: record.container_if.clone(),
            mac: Some(mac),
            mtu: inner.mtu,
            addresses: record.addresses.clone(),
            multicast_route: record.multicast_route,
            master: inner.datapath.master(),
            hairpin: false,
            moved_in: false,
        };
        let plan = |mac| attach(mac).plan_repair(&inner.links, was_down);
        match plan(record.mac).await {
            // A program in the container changed the MAC address.
            Err(AttachError::OtherMac { found, .. }) => plan(found).await.map(Some),
            // One end has moved. An end in the host's namespace belongs to a runtime that removes it or will move it
            // in. A move leaves it down, so one that is up elsewhere is in use.
            Err(AttachError::OtherHostInterface { name, .. }) => {
                let host = inner.links.link(&name).await?;
                if host.is_none_or(|host| host.peer_netns.is_none() || host.running) {
                    return Ok(None);
                }
                inner.links.delete(&name).await?;
                plan(record.mac).await.map(Some)
            }
            Err(AttachError::OtherInterface { name, .. }) => {
                if !self.delete_orphan(record, netns, &name).await? {
                    return Ok(None);
                }
                plan(record.mac).await.map(Some)
            }
            other => other.map(Some),
        }
    }

    /// Deletes the container end of a pair whose host end is gone
    async fn delete_orphan(
        &self,
        record: &Record,
        netns: &NetnsRef,
        name: &IfName,
    ) -> Result<bool, AttachError> {
        let inside = Links::open_in(&netns.open()?).await?;
        let is_ours = |device: &LinkState| device.kind == LinkKind::Veth && device.mac == Some(record.mac);
        if !inside.link(name).await?.as_ref().is_some_and(is_ours) {
            return Ok(false);
        }
        Ok(inside.delete(name).await?)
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

/// Returns the kind of repair and the fault for a step
const fn repair_of(step: &Step) -> Option<(RepairKind, &'static str)> {
    match step {
        Step::CreatePair => Some((RepairKind::ContainerInterface, "had lost its interface")),
        Step::SetMaster(_) => Some((RepairKind::Port, "was cut off from the bridge")),
        Step::HostUp => Some((RepairKind::Port, "had its interface on the host down")),
        Step::ContainerUp => Some((RepairKind::ContainerInterface, "had its interface down")),
        Step::AddAddress(_) => Some((RepairKind::ContainerAddress, "had lost an address")),
        Step::SetMtu(_) | Step::SetHostMtu(_) => Some((RepairKind::Port, "had another MTU")),
        Step::SetSysctls | Step::AddMulticastRoute | Step::Announce => None,
    }
}
