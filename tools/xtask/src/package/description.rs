//! Content and description shared by all packages.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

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
    /// Name and email address of the one who builds them
    pub(super) maintainer: String,
}

impl Origin {
    pub(super) fn read(workspace: &Workspace) -> Result<Self> {
        let epoch =
            output(
                Command::new("git")
                    .current_dir(&workspace.root)
                    .args(["log", "-1", "--format=%ct"]),
            )?;
        Ok(Self {
            version: workspace.version()?.to_owned(),
            epoch: epoch.trim().to_owned(),
            maintainer: maintainer(&std::env::var("WEAVE_MAINTAINER").unwrap_or_default())?,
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

/// Checks the value of `WEAVE_MAINTAINER`; dpkg requires the field, so without one it names the local administrator
fn maintainer(given: &str) -> Result<String> {
    let given = given.trim();
    if given.is_empty() {
        return Ok("Local build <root@localhost>".to_owned());
    }
    let address = given
        .split_once(" <")
        .and_then(|(_name, rest)| rest.strip_suffix('>'));
    ensure!(
        address.is_some_and(|address| address.contains('@')) && !given.contains(char::is_control),
        "WEAVE_MAINTAINER is {given:?}; write it as NAME <ADDRESS>, on one line"
    );
    Ok(given.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maintainer_is_one_line_with_a_name_and_an_address() {
        assert_eq!(maintainer("").unwrap(), "Local build <root@localhost>");
        assert_eq!(
            maintainer("Team <team@example.org>\n").unwrap(),
            "Team <team@example.org>"
        );
        for wrong in [
            "Team",
            "team@example.org",
            "Team\nEssential: yes <team@example.org>",
        ] {
            assert!(maintainer(wrong).is_err(), "{wrong}");
        }
    }
}
