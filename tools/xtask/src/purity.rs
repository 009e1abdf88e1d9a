//! Check of pure crates: their manifests have no dependencies with I/O; `core/clippy.toml` checks their code.

use anyhow::{Result, ensure};

use crate::command::{cargo, output};

/// Crates without I/O
const PURE: [&str; 17] = [
    "openvswitch-sys",
    "model",
    "api",
    "replica",
    "gossip",
    "path",
    "fallback-sleeve",
    "overlay",
    "dns",
    "ipam",
    "policy",
    "endpoints",
    "docker",
    "cni",
    "control",
    "options",
    "weave-net",
];

/// Disallowed dependencies, direct or indirect
const FORBIDDEN: [&str; 7] = ["tokio", "mio", "socket2", "hyper", "nix", "rtnetlink", "neli"];

/// Fails with the disallowed dependencies
pub(crate) fn check() -> Result<()> {
    for name in PURE {
        let tree = output(cargo().args(["tree", "--package", name, "--edges=normal", "--prefix=none"]))?;
        let found = forbidden_in(&tree);
        ensure!(
            found.is_empty(),
            "{name} is a pure crate and depends on {}",
            found.join(", ")
        );
    }
    println!("{} are pure", PURE.join(", "));
    Ok(())
}

fn forbidden_in(tree: &str) -> Vec<&str> {
    let names = tree.lines().filter_map(|line| line.split(' ').next());
    let mut found: Vec<&str> = names.filter(|name| FORBIDDEN.contains(name)).collect();
    found.sort_unstable();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_only_complete_names() {
        assert_eq!(
            forbidden_in("gossip v0.1.0\ntokio v1.2.3\ntokio v1.2.3 (*)\n"),
            ["tokio"]
        );
        assert!(forbidden_in("unix-nix v1.0.0\nbytes v1.0.0").is_empty());
    }
}
