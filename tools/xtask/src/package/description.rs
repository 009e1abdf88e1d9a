//! Content and description shared by all packages.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::tree::Tree;
use crate::architecture::Architecture;
use crate::build::Workspace;
use crate::command::output;

/// Content and description shared by all packages
#[derive(Debug)]
pub(super) struct Package<'a> {
    pub(super) tree: &'a Tree,
    /// Directory of all programs, also of those that only an image has
    pub(super) programs: &'a Path,
    pub(super) architecture: Architecture,
    pub(super) origin: &'a Origin,
    /// Directory for the results
    pub(super) output: &'a Path,
}

/// The commit from which packages are built
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) version: String,
    /// Its time, in seconds of Unix time
    pub(super) epoch: String,
    /// Name and email address of its committer
    pub(super) maintainer: String,
}

impl Origin {
    pub(super) fn read(workspace: &Workspace) -> Result<Self> {
        let line = output(Command::new("git").current_dir(&workspace.root).args([
            "log",
            "-1",
            "--format=%ct %cn <%ce>",
        ]))?;
        let (epoch, maintainer) = line.trim().split_once(' ').context("git has printed no commit")?;
        Ok(Self {
            version: workspace.version()?.to_owned(),
            epoch: epoch.to_owned(),
            maintainer: maintainer.to_owned(),
        })
    }

    /// Returns its time in the form of RFC 3339
    pub(super) fn time(&self) -> Result<String> {
        let text = output(
            Command::new("date")
                .arg(format!("--date=@{}", self.epoch))
                .args(["--utc", "+%Y-%m-%dT%H:%M:%SZ"]),
        )?;
        Ok(text.trim().to_owned())
    }

    /// Returns a command that creates an archive which depends only on the content of its files
    pub(super) fn archive(&self) -> Command {
        let mut tar = Command::new("tar");
        tar.args(["--create", "--sort=name", "--format=gnu"]);
        tar.args(["--owner=0", "--group=0", "--numeric-owner"]);
        tar.arg(format!("--mtime=@{}", self.epoch));
        tar
    }
}
