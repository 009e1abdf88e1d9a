//! Repair of container interfaces after changes by other programs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use api::{ProblemKind, RepairKind};
use link::{
    Attach, AttachError, AttachPlan, LinkKind, LinkState, Links, NamespaceChange, NetnsId, NetnsRef, Step,
};
use model::{ContainerId, IfName};

use super::{Attachments, Record, text};
use crate::datapath::Devices;
use crate::repairs::Repairs;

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

/// Latest known namespaces and interfaces of containers
#[derive(Debug, Default)]
pub(super) struct Locations(Mutex<BTreeMap<ContainerId, Location>>);

#[derive(Debug, Clone, Copy)]
struct Location {
    netns: NetnsId,
    /// Index of the end on the host
    host_index: u32,
}

impl Locations {
    /// Sets the namespace of an attached container, and the index of its end on the host
    pub(super) fn set(&self, id: &ContainerId, netns: NetnsId, host_index: u32) {
        self.with(|locations| locations.insert(id.clone(), Location { netns, host_index }));
    }

    /// Returns the container in this namespace
    pub(super) fn container_in(&self, netns: NetnsId) -> Option<ContainerId> {
        self.with(|locations| {
            let mut all = locations.iter();
            all.find(|(_, location)| location.netns == netns)
                .map(|(id, _)| id.clone())
        })
    }

    pub(super) fn forget(&self, id: &ContainerId) {
        self.with(|locations| locations.remove(id));
    }

    /// Returns true if the container still runs in the namespace where it was attached
    pub(super) fn is_running(&self, record: &Record) -> bool {
        let location = self.get(&record.id);
        let netns = record.netns.clone().map(|path| NetnsRef::Path(path).open());
        matches!((location, netns), (Some(location), Some(Ok(netns))) if netns.id() == location.netns)
    }

    fn get(&self, id: &ContainerId) -> Option<Location> {
        self.with(|locations| locations.get(id).copied())
    }

    fn with<T>(&self, act: impl FnOnce(&mut BTreeMap<ContainerId, Location>) -> T) -> T {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Attachments {
    /// Checks the host end of each container, and the container itself if that end has a fault or `scope` includes it
    pub(crate) async fn reconcile(&self, devices: &Devices, scope: &Scope, repairs: &Repairs) {
        let inner = &*self.0;
        let records = inner.published.load_full();
        let by_name: BTreeMap<&IfName, &LinkState> =
            devices.all.iter().map(|device| (&device.name, device)).collect();
        for record in records.values() {
            let Some(host) = by_name.get(&record.host_if) else {
                self.restore_missing(record, devices, repairs).await;
                continue;
            };
            let is_intact = host.running
                && host.master == Some(devices.switch)
                && host.mtu == u32::from(inner.mtu)
                && inner.locations.get(&record.id).is_some();
            if record.netns.is_some() && (!is_intact || scope.includes(host.peer_netns)) {
                self.repair(&record.id, repairs).await;
            }
        }
        let records = inner.published.load_full();
        repairs.retain_problems(ProblemKind::Container, |id| {
            records.keys().any(|known| known.as_str() == id)
        });
    }

    /// Restores a host end that does not exist under its name
    async fn restore_missing(&self, record: &Record, devices: &Devices, repairs: &Repairs) {
        let inner = &*self.0;
        match self.find_renamed(record, devices).await {
            None => self.device_removed(&record.host_if, repairs).await,
            Some(device) => match inner.links.rename(device.index, &record.host_if).await {
                Ok(()) => repairs.done(RepairKind::Port, &record.host_if, "was renamed"),
                Err(error) => log::warn!("{} cannot be renamed to {}: {error}", device.name, record.host_if),
            },
        }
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

    /// Restores the interface of a container, and reports a failure as a problem
    pub(super) async fn repair(&self, id: &ContainerId, repairs: &Repairs) {
        let problem = match self.try_to_repair(id, repairs).await {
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
        let Some(plan) = self.plan(&record, &netns).await? else {
            return Ok(());
        };
        let host = inner.links.link(&record.host_if).await?;
        if let Some(host) = &host
            && plan.steps().is_empty()
            && *plan.container_if() == record.container_if
            && inner.datapath.has_port(host)
        {
            inner.locations.set(id, plan.netns(), host.index);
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
        inner.locations.set(id, attached.netns(), attached.host_index);
        // A datapath needs separate requests for its ports.
        let joined = match host.filter(|_host| !attached.created) {
            Some(host) => inner.datapath.restore_port(&host, repairs).await,
            None => inner.datapath.join(&record.host_if).await,
        };
        if let Err(error) = joined {
            log::error!("container {id} is cut off: {error:#}");
        }
        if !attached.added.is_empty() {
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
    async fn plan(&self, record: &Record, netns: &NetnsRef) -> Result<Option<AttachPlan>, AttachError> {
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
        match attach(record.mac).plan(&inner.links).await {
            // A program in the container changed the MAC address.
            Err(AttachError::OtherMac { found, .. }) => attach(found).plan(&inner.links).await.map(Some),
            // One end has moved. An end in the host's namespace belongs to a runtime that removes it or will move it
            // in.
            Err(AttachError::OtherHostInterface { name, .. }) => {
                let host = inner.links.link(&name).await?;
                if host.is_none_or(|host| host.peer_netns.is_none()) {
                    return Ok(None);
                }
                inner.links.delete(&name).await?;
                attach(record.mac).plan(&inner.links).await.map(Some)
            }
            Err(AttachError::OtherInterface { name, .. }) => {
                if !self.delete_orphan(record, netns, &name).await? {
                    return Ok(None);
                }
                attach(record.mac).plan(&inner.links).await.map(Some)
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

/// Returns the kind of repair and the fault for a step
const fn repair_of(step: &Step) -> Option<(RepairKind, &'static str)> {
    match step {
        Step::CreatePair => Some((RepairKind::ContainerInterface, "had lost its interface")),
        Step::SetMaster(_) => Some((RepairKind::Port, "was cut off from the bridge")),
        Step::HostUp => Some((RepairKind::Port, "had its interface on the host down")),
        Step::ContainerUp => Some((RepairKind::ContainerInterface, "had its interface down")),
        Step::AddAddress(_) => Some((RepairKind::ContainerAddress, "had lost an address")),
        Step::SetMtu(_) => Some((RepairKind::Port, "had another MTU")),
        Step::SetSysctls | Step::AddMulticastRoute | Step::Announce => None,
    }
}
