//! Slow, full and read-only disks, and kills during writes.

pub(crate) mod full;
pub(crate) mod kills;
pub(crate) mod slow;

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::{StoreReason, StoreState};
use lab::topology::{Container, Host};
use lab::wait::{Look, wait_for};

/// Interval of pings during a disk fault
const OFTEN: Duration = Duration::from_millis(10);

/// Waits for a state of the disk in the status
fn wait_store(host: &Host, state: StoreState, reason: Option<StoreReason>, limit: Duration) -> Result<()> {
    let what = format!("the state of {host} is {state}, {reason:?}");
    wait_for(&what, limit, || {
        let store = host.status()?.store;
        Ok(match store {
            Some(store) if store.state == state && store.reason == reason => Look::Done(()),
            other => Look::NotYet(format!("{other:?}")),
        })
    })?;
    Ok(())
}

/// Returns the containers' addresses; fails if `weavectl ps` and the containers disagree
fn check_interfaces(host: &Host, containers: &[Container]) -> Result<()> {
    for container in containers {
        let listed = listed(host, container)?;
        let has = inside(container)?;
        ensure!(
            listed == has,
            "ps lists {listed:?} of {container}, which has {has:?}"
        );
    }
    Ok(())
}

/// Returns the addresses of a container in `weavectl ps`
fn listed(host: &Host, container: &Container) -> Result<Vec<Ipv4Addr>> {
    let all = host.attachments()?.into_iter();
    let own = all.filter(|item| item.container.as_str() == container.namespace().name());
    let addresses = own.flat_map(|item| item.addresses).map(|address| address.ip());
    Ok(addresses.filter_map(ipv4).collect())
}

/// Returns the addresses of a container on the network
fn inside(container: &Container) -> Result<Vec<Ipv4Addr>> {
    if !container.namespace().devices()?.contains(Container::INTERFACE) {
        return Ok(Vec::new());
    }
    let links = container
        .namespace()
        .ip_json(&["-4", "address", "show", "dev", Container::INTERFACE])?;
    let infos = links[0]["addr_info"].as_array().cloned().unwrap_or_default();
    let addresses = infos
        .iter()
        .filter_map(|info| info["local"].as_str()?.parse().ok());
    Ok(addresses.collect())
}

fn ipv4(address: std::net::IpAddr) -> Option<Ipv4Addr> {
    match address {
        std::net::IpAddr::V4(address) => Some(address),
        std::net::IpAddr::V6(_) => None,
    }
}
