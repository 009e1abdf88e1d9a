//! Commands of the pages on Kubernetes, which scenarios run as printed.

use anyhow::{Result, bail};
use lab::cluster::Cluster;

const PAGES: [&str; 6] = [
    "docs/kubernetes.md",
    "docs/kubernetes-changes.md",
    "docs/kubernetes-distributions.md",
    "docs/kubernetes-move.md",
    "docs/kubernetes-record.md",
    "docs/kubernetes-troubleshooting.md",
];

/// Returns the commands of the `N` blocks that name a scenario, in the order of the pages
pub(super) fn blocks<const N: usize>(scenario: &str) -> Result<[String; N]> {
    let mut commands = Vec::new();
    for path in PAGES {
        let mut blocks = pages::read(path)?.blocks;
        blocks.retain(|block| block.is_run_by(scenario));
        commands.extend(blocks.into_iter().map(|block| block.text));
    }
    let count = commands.len();
    let Ok(commands) = <[String; N]>::try_from(commands) else {
        bail!("the pages have {count} blocks for {scenario} instead of {N}");
    };
    Ok(commands)
}

/// Copies the chart and the manifest to the administrator's directory, where the commands expect them
pub(super) fn copy_packaging(cluster: &Cluster) -> Result<()> {
    cluster.sh("cp -R $PACKAGING/chart $PACKAGING/weave-net.yaml .")?;
    Ok(())
}
