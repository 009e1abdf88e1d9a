//! The way of all packets of a host, by counters of its kernel.

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::judge::pool::Pool;
use lab::judge::{nft, ovs};
use lab::parallel::at_once;
use lab::topology::Host;
use lab::wait::{Look, PATIENCE, wait_for};
use lab::weave::VXLAN_PORT;

use super::stage::{Part, Stage};

/// Rounds of a pool in one measurement
const ROUNDS: u64 = 8;

/// Adds the counters to a host
pub(super) fn start_counting(host: &Host) -> Result<()> {
    let rules = format!(
        "table inet ways {{ counter forwarded {{}}; counter tunneled {{}}; \
         chain forward {{ type filter hook forward priority -30; counter name forwarded; }}; \
         chain input {{ type filter hook input priority -30; udp dport {VXLAN_PORT} counter name tunneled; }}; \
         chain output {{ type filter hook output priority -30; udp dport {VXLAN_PORT} counter name tunneled; }}; }}"
    );
    nft::apply(host.namespace(), &rules)
}

/// Returns the packets that the host's filter has seen: those to Services, and on a bridge all
pub(super) fn forwarded(host: &Host) -> Result<u64> {
    nft::packets(host.namespace(), "inet ways", "forwarded")
}

impl Part {
    /// Returns the packets of both directions that have passed this part of a host
    pub(super) fn packets(self, host: &Host) -> Result<u64> {
        match self {
            Self::Tunnel => nft::packets(host.namespace(), "inet ways", "tunneled"),
            Self::Switch if backend::is_openvswitch() => {
                let mut flows = ovs::flows(host.namespace())?;
                // A packet matches one flow in each stage.
                flows.retain(|flow| !flow.line.contains("recirc_id(0x"));
                Ok(flows.iter().map(|flow| flow.packets).sum())
            }
            Self::Switch => forwarded(host),
        }
    }
}

impl Stage {
    /// Waits until the pools skip the switch and the tunnel on both hosts
    ///
    /// The counters are for all pools together, so only with one or two does the limit prove it for each direction.
    pub(super) fn wait_skipped(&self, pools: &[Pool]) -> Result<()> {
        let places = [Part::Switch, Part::Tunnel]
            .map(|part| self.members().map(|host| (part, host)))
            .concat();
        let read = || at_once(&places, |(part, host)| part.packets(host));
        let mut rounds = 0;
        wait_for("the pools skip the switch and the tunnel", PATIENCE, || {
            // On a busy machine, the counters also have the packets of the long time that it takes to read them.
            rounds += ROUNDS;
            let before = read()?;
            let requests = pass(pools, rounds)?;
            for (((part, host), before), after) in places.iter().zip(before).zip(read()?) {
                let seen = after.abs_diff(before);
                ensure!(
                    8 * seen < 3 * requests,
                    "{part:?} of {host} saw {seen} packets for {requests} requests of {} pools",
                    pools.len()
                );
            }
            Ok(Look::Done(()))
        })
        .map(drop)
        .with_context(|| self.check().unwrap_or_default())
    }
}

/// Fails unless a counter grows by this number of packets for each request of the pools
pub(super) fn counts_each(pools: &[Pool], packets: u64, read: impl Fn() -> Result<u64>) -> Result<()> {
    let before = read()?;
    let expected = packets * pass(pools, ROUNDS)?;
    // The last requests are still on their way.
    pass(pools, 1)?;
    let seen = read()?.saturating_sub(before);
    ensure!(seen >= expected, "it saw {seen} of {expected} packets");
    Ok(())
}

/// Waits for some rounds of each pool; returns the requests that they have sent meanwhile
pub(super) fn pass(pools: &[Pool], rounds: u64) -> Result<u64> {
    let sent = at_once(pools, |pool| {
        let before = pool.tally().sent;
        pool.passes(rounds)?;
        Ok(pool.tally().sent - before)
    })?;
    Ok(sent.iter().sum())
}
