//! The addresses of package archives, as this machine is configured for them.

use std::process::Command;
use std::sync::Mutex;

use anyhow::{Context as _, Result, anyhow};

use crate::command::{output, run_quietly};

/// Variable with a mirror of Debian, for a machine whose apt has none
const DEBIAN: &str = "WEAVE_DEBIAN_MIRROR";

/// Variable with a mirror of Ubuntu; only the tests that are asked for Ubuntu read it
const UBUNTU: &str = "WEAVE_UBUNTU_MIRROR";

/// Returns the mirror of Debian's archive from which apt installs on this machine
pub(crate) fn debian() -> Result<String> {
    // Two updates at once would fail at the lock of apt.
    static UPDATE: Mutex<()> = Mutex::new(());
    if let Some(mirror) = variable(DEBIAN) {
        return Ok(mirror);
    }
    let _only_caller = UPDATE.lock().map_err(|_poisoned| anyhow!("a thread panicked"))?;
    if let Some(mirror) = debian_of_apt()? {
        return Ok(mirror);
    }
    // apt knows the origin of a source only from its lists, which container images come without.
    run_quietly(Command::new("apt-get").arg("update"))?;
    debian_of_apt()?
        .with_context(|| format!("apt has no source of Debian's archive; set {DEBIAN} to a mirror"))
}

/// Returns the mirror of Ubuntu's archive
pub(crate) fn ubuntu() -> Result<String> {
    variable(UBUNTU).with_context(|| format!("this needs packages of Ubuntu; set {UBUNTU} to a mirror"))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn debian_of_apt() -> Result<Option<String>> {
    let targets = output(Command::new("apt-get").args(["indextargets", "--format=$(REPO_URI) $(LABEL)"]))?;
    Ok(main_archive(&targets).map(str::to_owned))
}

/// Returns the first address with the label of the main archive; that of security updates has none of the other suites
fn main_archive(targets: &str) -> Option<&str> {
    let mut sources = targets.lines().filter_map(|line| line.split_once(' '));
    sources.find_map(|(address, label)| (label == "Debian").then_some(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_main_archive_among_other_sources() {
        let others = "http://a.test/debian-security/ Debian-Security\nhttps://b.test/apt/ Tools for Debian\n";
        let cases = [
            (String::new(), None),
            (others.to_owned(), None),
            (
                format!("{others}http://c.test/debian/ Debian\n"),
                Some("http://c.test/debian/"),
            ),
            (
                "mirror+file:/etc/apt/mirrors/debian.list/ Debian\n".to_owned(),
                Some("mirror+file:/etc/apt/mirrors/debian.list/"),
            ),
        ];
        for (targets, expected) in cases {
            assert_eq!(main_archive(&targets), expected, "{targets}");
        }
    }
}
