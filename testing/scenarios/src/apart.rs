//! The check that containers of different networks get no packets of each other, by the counters of their kernels.

use std::time::Duration;

use anyhow::{Result, ensure};
use lab::judge::netstat::Netstat;
use lab::wait::{Look, wait_for};

const PATIENCE: Duration = Duration::from_secs(60);

/// The group that every interface has joined
const ALL_HOSTS: &str = "224.0.0.1";

/// A function that runs a command of busybox in one container, and returns its output even after a failure
pub(crate) type Inside<'a> = &'a dyn Fn(&str) -> Result<String>;

/// Checks that the multicast of a container reaches its neighbor, and that nothing reaches the strangers
///
/// The sender also sends to each address in `also_to`.
pub(crate) fn only_neighbor_hears(
    sender: Inside<'_>,
    also_to: &[&str],
    neighbor: Inside<'_>,
    strangers: &[Inside<'_>],
) -> Result<()> {
    let of_strangers = || Result::<Vec<i64>>::from_iter(strangers.iter().map(|one| echo_requests(*one)));
    let heard_before = echo_requests(neighbor)?;
    let before = of_strangers()?;
    for target in also_to.iter().chain([&ALL_HOSTS]) {
        let printed = sender(&format!("ping -c1 -W1 {target}"))?;
        ensure!(printed.contains("1 packets transmitted"), "{printed}");
    }
    wait_for("the neighbor gets the multicast", PATIENCE, || {
        ensure!(echo_requests(neighbor)? > heard_before, "it has got none");
        Ok(Look::Done(()))
    })?;
    let after = of_strangers()?;
    ensure!(
        after == before,
        "containers of other networks have got echo requests: from {before:?} to {after:?}"
    );
    Ok(())
}

fn echo_requests(inside: Inside<'_>) -> Result<i64> {
    Netstat::parse(&inside("cat /proc/net/snmp")?).count("IcmpInEchos")
}
