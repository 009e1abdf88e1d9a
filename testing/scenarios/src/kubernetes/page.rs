//! Commands of the pages on Kubernetes, which scenarios run as printed.

use anyhow::{Result, bail};
use lab::cluster::Cluster;
use pages::Page;

const PAGES: [&str; 6] = [
    include_str!("../../../../docs/kubernetes.md"),
    include_str!("../../../../docs/kubernetes-changes.md"),
    include_str!("../../../../docs/kubernetes-k3s.md"),
    include_str!("../../../../docs/kubernetes-move.md"),
    include_str!("../../../../docs/kubernetes-record.md"),
    include_str!("../../../../docs/kubernetes-troubleshooting.md"),
];

/// Returns the commands of the `N` blocks that name a scenario, in the order of the pages
pub(super) fn blocks<const N: usize>(scenario: &str) -> Result<[String; N]> {
    let mut commands = Vec::new();
    for block in PAGES
        .into_iter()
        .flat_map(|text| Page::parse("kubernetes.md", text).blocks)
    {
        if block.is_run_by(scenario) {
            commands.push(block.text);
        }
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
