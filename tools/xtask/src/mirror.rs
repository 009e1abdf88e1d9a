//! The addresses of package archives, as this machine is configured for them.

use std::process::Command;
use std::sync::Mutex;

use anyhow::{Context as _, Result, anyhow};
use serde::Deserialize;

use crate::build::Workspace;
use crate::command::{is_installed, output, run_quietly};
use crate::python;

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

/// Returns the directory of conda-forge's packages for amd64
pub(crate) fn conda_forge() -> Result<String> {
    #[derive(Deserialize)]
    struct Settings {
        channels: Vec<String>,
    }
    if let Some(alias) = variable("CONDA_CHANNEL_ALIAS") {
        return Ok(format!("{}/conda-forge/linux-64", alias.trim_end_matches('/')));
    }
    let Some(client) = ["micromamba", "mamba", "conda"]
        .into_iter()
        .find(|name| is_installed(name))
    else {
        return default_of_conda();
    };
    let mut info = Command::new(client);
    let text = output(info.args(["info", "--json"]).env("CONDA_CHANNELS", "conda-forge"))?;
    let settings: Settings =
        serde_json::from_str(&text).with_context(|| format!("{client} lists no channels"))?;
    let mut channels = settings.channels.into_iter();
    channels
        .find(|channel| channel.ends_with("/linux-64"))
        .with_context(|| format!("{client} has no channel for amd64; set CONDA_CHANNEL_ALIAS to a mirror"))
}

/// Asks the library of conda's own clients, for a machine that has none of them and so no settings for them
fn default_of_conda() -> Result<String> {
    let library = python::cached(&Workspace::find()?, "conda-requirements.txt")?;
    let script = "import rattler; print(rattler.Channel('conda-forge').base_url)";
    let channel = output(
        Command::new("python3")
            .args(["-c", script])
            .env("PYTHONPATH", library),
    )?;
    Ok(format!("{}/linux-64", channel.trim_end_matches(['\n', '/'])))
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
