//! Programs that are newer than those of Debian 12, in directories of their own: Docker for the lab, and the rivals of
//! the benchmark.

use std::path::PathBuf;

use anyhow::Result;

use crate::build::Workspace;
use crate::suite::Suite;

/// Makes the Docker and the Compose of a suite the lab's newest ones; runc is that of this machine
pub(crate) fn docker(suite: Suite) -> Result<()> {
    suite.provide(
        &["docker.io", "docker-cli", "docker-compose", "containerd"],
        &Workspace::find()?.directory("docker-newest")?,
        &["root"],
    )
}

/// Downloads and unpacks the rivals, unless they exist; returns the directory of their programs
pub(crate) fn rivals() -> Result<PathBuf> {
    let directory = Workspace::find()?.directory("rivals-newest")?;
    let programs = directory.join("root/usr/bin");
    if !programs.is_dir() {
        Suite::Unstable.provide(&["wireguard-go", "nebula"], &directory, &["root"])?;
    }
    Ok(programs)
}
