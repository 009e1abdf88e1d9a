//! An address moves from one container to the next, together with its name and its traffic.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::judge::ping::Ping;
use lab::topology::{Container, Host, Lab};
use lab::wait::{Look, PATIENCE, promised, wait_for, wait_until};

use super::{AT_ONCE, ask, attach_one, set, wait_set};

const CIDR: &str = "10.40.0.5/24";
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 40, 0, 5);

pub(super) fn act(lab: &mut Lab, hosts: [&Host; 3]) -> Result<()> {
    let [host1, host2, host3] = hosts;
    let asker = lab.container("asker")?;
    host3.attach(&asker, &["--without-dns", "10.40.0.9/24"])?;

    let first = lab.container("first")?;
    attach_one(host1, &first, "first-owner", &[CIDR])?;
    is_at(hosts, &asker, "first-owner")?;

    // The container ends, and one on another host gets the address once the kernel has removed the interface.
    first.end()?;
    wait_until("host1 has detached the first container", PATIENCE, || {
        let attached = host1.attachments()?;
        Ok(attached
            .iter()
            .all(|one| one.container.as_str() != first.namespace().name()))
    })?;
    let second = lab.container("second")?;
    attach_one(host2, &second, "second-owner", &[CIDR])?;
    is_at(hosts, &asker, "second-owner")?;
    is_nobody(hosts, "first-owner")?;

    // It releases the address, and a container on the client's own host gets it.
    host2.ctl(&["detach", CIDR, second.namespace().name()])?;
    let third = lab.container("third")?;
    attach_one(host3, &third, "third-owner", &[CIDR])?;
    is_at(hosts, &asker, "third-owner")?;
    is_nobody(hosts, "second-owner")?;
    Ok(())
}

/// All hosts return this name for the address, and the first packet to it arrives
fn is_at(hosts: [&Host; 3], asker: &Container, name: &str) -> Result<()> {
    let pings = Ping::to(ADDRESS).run(asker.namespace())?;
    pings
        .all_answered()
        .with_context(|| format!("{ADDRESS} went to {name}"))?;
    wait_set(
        &hosts,
        &format!("{name}.weave.local"),
        &BTreeSet::from([ADDRESS]),
        AT_ONCE,
    )?;
    let whole = format!("{name}.weave.local.");
    wait_for(
        &format!("{ADDRESS} is {name} everywhere"),
        promised(AT_ONCE),
        || {
            for host in hosts {
                let answer = ask(host, &["-x", &ADDRESS.to_string()])?.expect("NOERROR")?;
                let names: Vec<&String> = answer.records.iter().filter_map(|record| record.last()).collect();
                if names != [&whole] {
                    return Ok(Look::NotYet(format!("{host} says {names:?}")));
                }
            }
            Ok(Look::Done(()))
        },
    )?;
    Ok(())
}

fn is_nobody(hosts: [&Host; 3], name: &str) -> Result<()> {
    for host in hosts {
        let found = set(host, &format!("{name}.weave.local"))?;
        ensure!(found.is_empty(), "{host} still has {name} at {found:?}");
    }
    Ok(())
}
