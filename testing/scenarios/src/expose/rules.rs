//! Flushed packet filter rules are restored immediately, and rules of other programs are not changed.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::judge::nft;
use lab::wait::{only_promises, promised_or, wait_until};
use lab::weave::{Launch, MEETING, usual_path};

use super::masquerade::Place;

/// The masquerading table, and the filter table
const TABLES: [&str; 2] = ["inet weave", "ip weave"];
/// Time limit to restore the rules
const REPAIRED: Duration = Duration::from_secs(1);
/// The same on a busy machine; without events, weaved would check only later
const REPAIRED_WHEN_BUSY: Duration = Duration::from_secs(20);

pub(super) fn act(place: &Place) -> Result<()> {
    let namespace = place.near.namespace();
    let tables = super::tables(namespace)?;
    ensure!(tables.iter().eq(TABLES), "an exposed host has {tables:?}");
    let both = || {
        TABLES
            .map(|name| nft::table(namespace, name))
            .into_iter()
            .collect::<Result<Vec<_>>>()
    };
    let whole = both()?;
    let mut worst = Duration::ZERO;
    for script in [
        "flush ruleset",
        "delete table ip weave",
        "delete table inet weave",
        "flush chain inet weave input",
        "flush chain inet weave forward",
        "flush chain ip weave postrouting",
        "flush set ip weave inside",
        // Like a firewall that replaces all rules with its own
        "flush ruleset; add table ip others; add chain ip others theirs",
    ] {
        nft::apply(namespace, script)?;
        let back = wait_until(
            "the rules are back",
            promised_or(REPAIRED, REPAIRED_WHEN_BUSY),
            || Ok(both()? == whole),
        );
        worst = worst.max(back.with_context(|| format!("after nft {script}"))?);
    }
    println!("rules that somebody flushed are back within {worst:.0?}");
    if only_promises() {
        return Ok(());
    }
    place.leaves_as_its_host("after a flush")?;
    place.among_themselves()?;
    ensure!(
        super::tables(namespace)?.contains("ip others"),
        "somebody else's table is gone"
    );

    // The rules are flushed while weaved is stopped, and it then starts.
    place.near.kill_weaved()?;
    nft::apply(namespace, "flush ruleset")?;
    place.near.launch(&Launch::plain().peer(place.far.address()?))?;
    ensure!(both()? == whole, "a restarted weaved does not make its rules");
    place.near.wait_path(&place.far, usual_path(), MEETING)?;
    place.leaves_as_its_host("after a restart")
}
