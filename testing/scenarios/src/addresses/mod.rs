//! Automatic allocation: one address per container, no duplicates, no losses.

pub(crate) mod chosen;
pub(crate) mod first;
pub(crate) mod gone;
pub(crate) mod imported;
pub(crate) mod lost_state;
pub(crate) mod narrower;
pub(crate) mod partition;
pub(crate) mod relayed;
pub(crate) mod replaced;
pub(crate) mod seeds;
pub(crate) mod several;
pub(crate) mod shrinking;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use api::{AddressOwner, IpamState};
use lab::judge::ping::Ping;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, PATIENCE, wait_for};

/// Time limit for peers to agree, and to exchange the result
const AGREED: Duration = PATIENCE;

/// Returns the only address allocated by an attachment
fn only(addresses: &[Ipv4Addr]) -> Result<Ipv4Addr> {
    match addresses {
        [address] => Ok(*address),
        other => anyhow::bail!("one address was asked for, attach printed {other:?}"),
    }
}

/// Attaches containers with any addresses; fails if one was allocated before
fn attach_all(
    host: &Host,
    containers: &[Container],
    given: &mut BTreeSet<Ipv4Addr>,
) -> Result<Vec<Ipv4Addr>> {
    let mut addresses = Vec::new();
    for container in containers {
        let address = only(&host.attach_any(container, &[])?)?;
        ensure!(
            given.insert(address),
            "{address} was allocated twice, the second time by {host}"
        );
        addresses.push(address);
    }
    Ok(addresses)
}

/// Creates containers with a common name prefix
fn containers(lab: &mut Lab, of: &str, count: usize) -> Result<Vec<Container>> {
    (0..count)
        .map(|number| lab.container(&format!("{of}-{number}")))
        .collect()
}

/// A host's view of another owner
fn share(host: &Host, of: &Host) -> Result<Option<AddressOwner>> {
    let owners = host.ipam()?.owners;
    Ok(owners
        .into_iter()
        .find(|owner| owner.peer.nickname.as_str() == of.name()))
}

/// Waits until these hosts agree on the number of addresses of each owner, and their sum is complete
fn wait_agreed(hosts: &[&Host]) -> Result<()> {
    wait_for("all say the same of who owns what", AGREED, || {
        let mut said = Vec::new();
        for host in hosts {
            let status = host.ipam()?;
            // A host that joined after the removal of an owner never learned its nickname.
            let mut owners: Vec<(String, u32)> = status
                .owners
                .iter()
                .map(|owner| (owner.peer.name.to_string(), owner.addresses))
                .filter(|(_, addresses)| *addresses > 0)
                .collect();
            owners.sort();
            let all: u64 = owners.iter().map(|(_, addresses)| u64::from(*addresses)).sum();
            if all != u64::from(status.range.size()) {
                return Ok(Look::NotYet(format!(
                    "{host} knows of owners of {all} addresses: {owners:?}"
                )));
            }
            said.push(owners);
        }
        ensure!(said.windows(2).all(|pair| pair[0] == pair[1]), "{said:?}");
        Ok(Look::Done(()))
    })?;
    Ok(())
}

/// Pings an address from a container
pub(super) fn ping(from: &Container, to: Ipv4Addr) -> Result<()> {
    let pings = Ping::to(to).run(from.namespace())?.all_answered();
    pings.with_context(|| format!("{from} pings {to}")).map(drop)
}

/// Waits until the allocator of a host is in this state
fn wait_state(host: &Host, wanted: IpamState, deadline: Duration) -> Result<()> {
    wait_for(&format!("{host}: {wanted}"), deadline, || {
        let status = host.ipam()?;
        ensure!(status.state == wanted, "{status:?}");
        Ok(Look::Done(()))
    })?;
    Ok(())
}

/// Waits until a host sees another owner as unreachable
fn wait_unreachable(host: &Host, gone: &Host) -> Result<()> {
    wait_for(&format!("{gone} is unreachable"), PATIENCE, || {
        Ok(match share(host, gone)? {
            Some(owner) if !owner.reachable => Look::Done(()),
            other => Look::NotYet(format!("{other:?}")),
        })
    })?;
    Ok(())
}
