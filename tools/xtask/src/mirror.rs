//! The addresses of package archives, as this machine is configured for them.

use std::process::Command;
use std::sync::Mutex;

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::Value;

use crate::build::Workspace;
use crate::command::{is_installed, output, run_quietly};
use crate::python;

/// Variable with a mirror of Debian, for a machine whose apt has none
pub(crate) const DEBIAN: &str = "WEAVE_DEBIAN_MIRROR";

/// Variable with a mirror of Ubuntu; only the tests that are asked for Ubuntu read it
const UBUNTU: &str = "WEAVE_UBUNTU_MIRROR";

/// Variable with the URL of the channel conda-forge
pub(crate) const CONDA: &str = "WEAVE_CONDA_MIRROR";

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
    let updated = run_quietly(Command::new("apt-get").arg("update"));
    // A broken source of somebody else's packages fails the update, but does not matter here.
    if let Some(mirror) = debian_of_apt()? {
        return Ok(mirror);
    }
    updated?;
    bail!("apt has no source of Debian's archive; set {DEBIAN} to a mirror")
}

/// Returns the mirror of Ubuntu's archive
pub(crate) fn ubuntu() -> Result<String> {
    variable(UBUNTU).with_context(|| format!("this needs packages of Ubuntu; set {UBUNTU} to a mirror"))
}

/// Returns the directory of conda-forge's packages for amd64
pub(crate) fn conda_forge() -> Result<String> {
    let mut clients = ["micromamba", "mamba", "conda"].into_iter();
    let channel = match (variable(CONDA), clients.find(|name| is_installed(name))) {
        (Some(channel), _) => channel,
        (None, Some(client)) => channel_of_client(client)?,
        (None, None) => default_of_conda()?,
    };
    Ok(format!("{}/linux-64", channel.trim_end_matches(['\n', '/'])))
}

fn channel_of_client(client: &str) -> Result<String> {
    let ask = |command: &mut Command| {
        let answer = command.arg("--json").output().ok();
        answer
            .and_then(|answer| serde_json::from_slice(&answer.stdout).ok())
            .unwrap_or(Value::Null)
    };
    // Only mamba knows the first question. The last one resolves the name if the settings list other channels.
    let answers = [
        ask(Command::new(client).args(["config", "list", "mirrored_channels"])),
        ask(Command::new(client).arg("info")),
        ask(Command::new(client)
            .arg("info")
            .env("CONDA_CHANNELS", "conda-forge")),
    ];
    let channel = answers.iter().find_map(channel_in).map(str::to_owned);
    channel.with_context(|| format!("{client} tells no usable URL of conda-forge; set {CONDA} to one"))
}

/// Returns the URL of conda-forge in a client's answer
fn channel_in(answer: &Value) -> Option<&str> {
    let mirror = answer["mirrored_channels"]["conda-forge"][0].as_str();
    let listed = answer["channels"].as_array().into_iter().flatten();
    let mut listed = listed.filter_map(|url| url.as_str()?.strip_suffix("/linux-64"));
    let channel = mirror.or_else(|| listed.find(|url| url.ends_with("/conda-forge")));
    // conda prints this in place of a secret.
    channel.filter(|url| !url.contains("<TOKEN>"))
}

/// Asks the library of conda's own clients, for a machine that has none of them and so no settings for them
fn default_of_conda() -> Result<String> {
    let library = python::cached(&Workspace::find()?, "conda-requirements.txt")?;
    let script = "import rattler; print(rattler.Channel('conda-forge').base_url)";
    output(
        Command::new("python3")
            .args(["-c", script])
            .env("PYTHONPATH", library),
    )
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
    fn finds_conda_forge_among_other_channels() {
        let cases = [
            (r#"{"mirrored_channels": {}}"#, None),
            (
                r#"{"mirrored_channels": {"conda-forge": ["https://a.test/cf"]}}"#,
                Some("https://a.test/cf"),
            ),
            (r#"{"channels": ["https://a.test/main/linux-64"]}"#, None),
            (
                r#"{"channels": ["https://a.test/main/linux-64", "https://b.test/r/conda-forge/linux-64"]}"#,
                Some("https://b.test/r/conda-forge"),
            ),
            (
                r#"{"channels": ["https://a.test/t/<TOKEN>/conda-forge/linux-64"]}"#,
                None,
            ),
            ("null", None),
        ];
        for (answer, expected) in cases {
            assert_eq!(
                channel_in(&serde_json::from_str(answer).unwrap()),
                expected,
                "{answer}"
            );
        }
    }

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
