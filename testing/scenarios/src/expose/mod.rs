//! The host's own addresses on the network, and traffic through them to other networks and back.

pub(crate) mod addresses;
pub(crate) mod masquerade;
mod rules;
pub(crate) mod to;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::ping::Ping;
use lab::namespace::Namespace;

/// Time to wait for a reply that must not arrive
const REFUSED: Duration = Duration::from_millis(500);

fn reaches(from: &Namespace, to: Ipv4Addr) -> Result<()> {
    let pings = Ping::to(to).run(from)?.all_answered();
    pings
        .with_context(|| format!("{} pings {to}", from.name()))
        .map(drop)
}

/// Returns true if a ping is answered; without a route it is not even sent
fn is_answered(from: &Namespace, to: Ipv4Addr) -> Result<bool> {
    let patience = format!("-W{:.1}", REFUSED.as_secs_f64());
    let line = ["ping", "-n", "-c1", &patience, &to.to_string()];
    Ok(from.run(&line)?.status.success())
}

fn reaches_not(from: &Namespace, to: Ipv4Addr) -> Result<()> {
    ensure!(!is_answered(from, to)?, "{} reaches {to}", from.name());
    Ok(())
}

/// Returns the tables of nftables, without those for connection tracking and steering, which come in their own time
fn tables(namespace: &Namespace) -> Result<BTreeSet<String>> {
    let mut tables = lab::judge::nft::tables(namespace)?;
    tables.retain(|table| table != "inet weave-notrack" && !table.starts_with("bridge "));
    Ok(tables)
}
