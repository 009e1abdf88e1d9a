//! The program `nft`, which reads and writes the rules of nf_tables.

use std::time::Duration;

use model::IfName;

use crate::subprocess::{self, SubprocessError};

/// Time limit for one run: a transaction takes milliseconds, unless another program holds the kernel's lock
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// Address family of a table
#[derive(Debug, Clone, Copy)]
pub enum Family {
    /// IPv4
    Ip,
    /// IPv4 and IPv6
    Inet,
}

impl Family {
    const fn name(self) -> &'static str {
        match self {
            Self::Ip => "ip",
            Self::Inet => "inet",
        }
    }
}

/// Runs a script as one transaction
pub async fn apply(script: &str) -> Result<(), SubprocessError> {
    run(&["-f", "-"], script).await.map(drop)
}

/// Returns the listing of a table without counters and handles; none if it does not exist
pub async fn table(family: Family, name: &IfName) -> Result<Option<String>, SubprocessError> {
    let family = family.name();
    match run(&["-s", "list", "table", family, name.as_str()], "").await {
        Ok(listed) => Ok(Some(listed)),
        Err(SubprocessError::Refused(_))
            if !has(&run(&["list", "tables", family], "").await?, family, name) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Returns the number of packets that the rules of a chain with a counter matched
pub async fn counted(family: Family, table: &IfName, chain: &str) -> Result<u64, SubprocessError> {
    let listed = run(&["-j", "list", "chain", family.name(), table.as_str(), chain], "").await?;
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap_or_default();
    let objects = listed["nftables"].as_array().into_iter().flatten();
    let expressions = objects.flat_map(|object| object["rule"]["expr"].as_array().into_iter().flatten());
    Ok(expressions
        .filter_map(|expression| expression["counter"]["packets"].as_u64())
        .sum())
}

/// Fails unless `nft` exists, and the kernel has tables for IPv4 and IPv6
pub async fn probe() -> Result<(), SubprocessError> {
    // One transaction, so the table never exists for others.
    apply("table inet weave-probe {}\ndelete table inet weave-probe\n").await
}

fn has(tables: &str, family: &str, name: &IfName) -> bool {
    let words = ["table", family, name.as_str()];
    tables.lines().any(|line| line.split_whitespace().eq(words))
}

/// Runs `nft`, and returns its output
pub async fn run(args: &[&str], input: &str) -> Result<String, SubprocessError> {
    subprocess::run("nft", args, input, TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_tables_by_their_complete_name() {
        let listed = "table inet weave-2\ntable inet weave\n";
        assert!(has(listed, "inet", &"weave".parse().unwrap()));
        assert!(!has(listed, "inet", &"weav".parse().unwrap()));
        assert!(!has(listed, "ip", &"weave".parse().unwrap()));
    }
}
