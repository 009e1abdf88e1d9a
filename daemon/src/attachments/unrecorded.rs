//! Containers on the network without a record: the state was lost while they ran, or weaved was killed before an attach
//! was on disk.
//!
//! The name of a host end depends on the id of the container, so all possible ids are tried: the names of `ip netns`
//! and the processes. For the remaining host ends, all these namespaces are searched, because only a
//! container runtime knows the ids of its containers. Such a container gets the id that Docker gave its control
//! group, if there is one, or that of a process. The alias of the host end has the true id and the name,
//! unless an earlier version made it. Containers with neither a process nor such a name are not found.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use api::ContainerSpec;
use link::{LinkKind, LinkState, Links, NetnsRef};
use model::IfName;
use store::Store;

use super::{InterfaceId, Record, Records, alias, record};
use crate::labels::KeptLabels;
use crate::registry::container::{container, default_name};

/// Directory with the names of `ip netns`
const NAMED: &str = "/run/netns";

/// Returns records for containers whose host ends are not in `known`
pub(super) async fn find(links: &Links, known: &BTreeSet<IfName>) -> Result<Vec<Record>, link::NetlinkError> {
    let devices = links.devices().await?;
    let mut ends = host_ends(&devices);
    ends.retain(|end| !known.contains(end));
    let mut found = Vec::new();
    if ends.is_empty() {
        return Ok(found);
    }
    let names = entries(Path::new(NAMED)).map(ContainerSpec::Name);
    for spec in names.chain(processes().map(ContainerSpec::Pid)) {
        // Containers that end meanwhile are skipped.
        if let Some(record) = find_by_id(links, &mut ends, &spec).await {
            found.push(record);
        }
    }
    if !ends.is_empty() {
        found.extend(find_by_namespace(links, &mut ends, &devices).await);
    }
    for end in ends {
        log::warn!("{end} belongs to an unknown container: attach the container again, or remove {end}");
    }
    for record in &mut found {
        alias::read(record, links).await;
    }
    Ok(found)
}

/// Corrects the records of a restored backup by the kernel: containers that ended or changed since then must not get
/// their former addresses, which others may have by now, nor their former labels
pub(crate) async fn correct_records(links: &Links, store: &Store) -> anyhow::Result<()> {
    let running = find(links, &BTreeSet::new()).await?;
    let kept_labels = KeptLabels::read(store)?;
    for mut record in store.attachments::<Record>()? {
        let is_same = |found: &Record| {
            let addresses = |of: &Record| of.addresses.iter().copied().collect::<BTreeSet<_>>();
            found.host_if == record.host_if && addresses(found) == addresses(&record)
        };
        if !running.iter().any(is_same) {
            record::erase(&record, store).later();
        } else if alias::correct_labels(&mut record, links).await {
            kept_labels.keep(&record, &Records::default(), store);
            record::write(&record, store).later();
        }
    }
    Ok(())
}

fn host_ends(devices: &[LinkState]) -> BTreeSet<IfName> {
    let is_end = |device: &&LinkState| {
        device.kind == LinkKind::Veth && device.name.as_str().starts_with(link::HOST_END_PREFIX)
    };
    devices
        .iter()
        .filter(is_end)
        .map(|device| device.name.clone())
        .collect()
}

/// Returns the ids of all processes
pub(super) fn processes() -> impl Iterator<Item = u32> {
    entries(Path::new("/proc")).filter_map(|entry| entry.parse().ok())
}

/// Returns the names in a directory
fn entries(directory: &Path) -> impl Iterator<Item = String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}

/// Returns the container with this name, if it has one of the host ends
async fn find_by_id(links: &Links, ends: &mut BTreeSet<IfName>, spec: &ContainerSpec) -> Option<Record> {
    let (reference, id) = container(spec).ok()?;
    let id = InterfaceId::of(id);
    let host_if = id.host_end();
    if !ends.contains(&host_if) {
        return None;
    }
    let netns = reference.open_container(links.netns().id()).ok()?;
    let inside = Links::open_in(&netns).await.ok()?;
    let device = inside.link(&id.name).await.ok()??;
    let addresses: Vec<_> = device.addresses.iter().copied().filter(is_assigned).collect();
    // This host end has its container, even if that has no address.
    ends.remove(&host_if);
    let mut record = Record {
        netns: Some(reference.path().ok()?),
        mac: device.mac?,
        addresses,
        name: default_name(spec),
        ..Record::new(id)
    };
    if record.addresses.is_empty() {
        // A workload behind the interface may have them.
        alias::read(&mut record, links).await;
        if record.addresses.is_empty() {
            log::info!(
                "container {} has no address: weaved ended during an attach or detach",
                record.id
            );
            return None;
        }
    }
    Some(record)
}

/// Returns containers with the other ends, from the namespaces of all processes and those of `ip netns`
async fn find_by_namespace(links: &Links, ends: &mut BTreeSet<IfName>, devices: &[LinkState]) -> Vec<Record> {
    let mut seen = BTreeSet::from([links.netns().id()]);
    let mut found = Vec::new();
    let mut of_runtimes = Vec::new();
    let mut of_other_processes = Vec::new();
    for pid in processes() {
        match runtime_id(pid) {
            Some(id) => of_runtimes.push((NetnsRef::Pid(pid), id)),
            None => of_other_processes.push((NetnsRef::Pid(pid), pid.to_string())),
        }
    }
    let named = entries(Path::new(NAMED)).map(|name| (NetnsRef::Path(Path::new(NAMED).join(&name)), name));
    // A name outlasts a process that only visits the namespace.
    for (reference, name) in of_runtimes.into_iter().chain(named).chain(of_other_processes) {
        let Ok(netns) = reference.open_container(links.netns().id()) else {
            continue;
        };
        if !seen.insert(netns.id()) || ends.is_empty() {
            continue;
        }
        let Ok(inside) = Links::open_in(&netns).await else {
            continue;
        };
        for device in inside.list().await.unwrap_or_default() {
            // The index on the host is unique; most containers have the same one for their end.
            let other = devices
                .iter()
                .find(|other| ends.contains(&other.name) && device.peer == Some(other.index));
            let Some(end) = other else { continue };
            let addresses: Vec<_> = device.addresses.iter().copied().filter(is_assigned).collect();
            let is_pair = link::are_pair(links, &netns, end, &device).await;
            let (Ok(true), Some(mac), Ok(path)) = (is_pair, device.mac, reference.path()) else {
                continue;
            };
            let mut id = name.clone();
            if found
                .iter()
                .any(|other: &Record| other.id.container.as_str() == id)
            {
                // The container has several interfaces.
                id = format!("{id}:{}", device.name);
            }
            let Ok(id) = id.parse() else { continue };
            ends.remove(&end.name);
            found.push(Record {
                netns: Some(path),
                host_if: end.name.clone(),
                container_if: device.name.clone(),
                hairpin: end.hairpin,
                mac,
                addresses,
                ..Record::new(InterfaceId::of(id))
            });
        }
    }
    found
}

/// Returns the id that a container runtime gave the container of a process: 64 hexadecimal digits in its control group
fn runtime_id(pid: u32) -> Option<String> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    id_in(&groups)
}

fn id_in(groups: &str) -> Option<String> {
    let words = groups.split(|c: char| !c.is_ascii_hexdigit());
    let mut ids = words.filter(|word| word.len() == 64);
    ids.next_back().map(str::to_owned)
}

/// Returns false for link-local addresses, which the kernel assigns itself
pub(crate) fn is_assigned(address: &ipnetwork::IpNetwork) -> bool {
    match address.ip() {
        std::net::IpAddr::V4(_) => true,
        std::net::IpAddr::V6(address) => !address.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_docker_id_in_control_group() {
        let id = "7e83f5abb7575f30440b528e72590664b1fb717a5843a59a09f6c819b87fd413";
        for groups in [
            format!("0::/system.slice/docker-{id}.scope\n"),
            format!("9:name=systemd:/docker/{id}\n8:pids:/docker/{id}\n0::/\n"),
        ] {
            assert_eq!(id_in(&groups).as_deref(), Some(id));
        }
        assert_eq!(id_in("0::/user.slice/session-1.scope\n"), None);
    }
}
