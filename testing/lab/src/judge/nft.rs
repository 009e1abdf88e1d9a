//! `nft`: packet filter rules.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};

use crate::namespace::Namespace;

/// Returns the tables of a namespace, such as `ip weave`
pub fn tables(namespace: &Namespace) -> Result<BTreeSet<String>> {
    let text = namespace.output(&["nft", "list", "tables"])?;
    let name = |line: &str| line.trim().strip_prefix("table ").map(str::to_owned);
    text.lines()
        .map(|line| name(line).with_context(|| format!("nft says {line:?}")))
        .collect()
}

/// Returns a table, such as `ip weave`, without counters; none if it does not exist
///
/// Its sets and chains are sorted, because `nft` lists them in the order of their creation, which has no effect.
pub fn table(namespace: &Namespace, name: &str) -> Result<Option<String>> {
    if !tables(namespace)?.contains(name) {
        return Ok(None);
    }
    let (family, name) = name.split_once(' ').context("a table without its family")?;
    let line = ["nft", "-s", "list", "table", family, name];
    let listing = namespace.output(&line)?;
    let (_head, body) = listing.split_once('\n').context("an empty listing")?;
    let body = body.trim_end().trim_end_matches('}');
    let mut blocks: Vec<&str> = body.split("\n\n").map(str::trim).collect();
    blocks.sort_unstable();
    Ok(Some(blocks.join("\n")))
}

/// Returns the packets of a named counter in a table, such as `ip weave`
pub fn packets(namespace: &Namespace, table: &str, counter: &str) -> Result<u64> {
    count(namespace, table, counter, "packets")
}

/// Returns the bytes of the IP packets that a named counter has seen
pub fn bytes(namespace: &Namespace, table: &str, counter: &str) -> Result<u64> {
    count(namespace, table, counter, "bytes")
}

fn count(namespace: &Namespace, table: &str, counter: &str, unit: &str) -> Result<u64> {
    let listed = namespace.output(&["nft", "--json", "list", "counter", table, counter])?;
    let listed: serde_json::Value = serde_json::from_str(&listed)?;
    listed["nftables"][1]["counter"][unit]
        .as_u64()
        .context("no counter")
}

/// Executes a script as one transaction
pub fn apply(namespace: &Namespace, script: &str) -> Result<()> {
    namespace.output(&["nft", script]).map(drop)
}

/// Returns the reason if this kernel cannot masquerade with nftables
pub fn lacks_masquerading(namespace: &Namespace) -> Result<Option<String>> {
    let script = "add table ip trial; \
                  add chain ip trial out { type nat hook postrouting priority 100; }; \
                  add rule ip trial out masquerade; \
                  delete table ip trial";
    let finished = namespace.run(&["nft", script])?;
    if finished.status.success() {
        return Ok(None);
    }
    let said = finished.stderr.lines().next().unwrap_or("no reason given");
    Ok(Some(format!(
        "this kernel's nftables cannot masquerade: {}",
        said.trim()
    )))
}
