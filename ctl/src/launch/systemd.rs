//! weaved and weave-docker as systemd services.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};

use super::files::{self, Replaced};
use super::log::Log;
use super::start::Started;
use super::unit_lifecycle::{self, DOCKER_UNIT, UNIT, systemctl};
use crate::exit::one_line;
use crate::{print, process};

/// `EnvironmentFile=` of weave-docker's unit
pub(super) const DOCKER_ENVIRONMENT: &str = "/etc/weave/weave-docker.env";
/// `EnvironmentFile=` of the unit
pub(super) const ENVIRONMENT: &str = "/etc/weave/weaved.env";
/// Directories with units, without the leading slash (systemd.unit(5))
const UNIT_DIRS: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];

/// Returns true if systemd runs and has a unit for weaved
pub(super) fn is_usable() -> bool {
    is_usable_below(Path::new("/"))
}

fn is_usable_below(root: &Path) -> bool {
    runs_below(root) && has_unit(root, UNIT)
}

/// Returns true if systemd is the init of this host
pub(crate) fn runs() -> bool {
    runs_below(Path::new("/"))
}

fn runs_below(root: &Path) -> bool {
    // The same check as in sd_booted(3).
    root.join("run/systemd/system").is_dir()
}

/// Returns the file of a unit for Weave Net, whose main process follows the container `weave`
pub(super) fn former_unit() -> Option<std::path::PathBuf> {
    former_unit_in(Path::new("/etc/systemd/system"))
}

fn former_unit_in(directory: &Path) -> Option<std::path::PathBuf> {
    let follows =
        |line: &str| line.trim().starts_with("ExecStart=") && line.trim().ends_with("docker attach weave");
    let paths = std::fs::read_dir(directory)
        .ok()?
        .flatten()
        .map(|entry| entry.path());
    let mut units = paths.filter(|path| path.extension().is_some_and(|it| it == "service"));
    units.find(|path| std::fs::read_to_string(path).is_ok_and(|text| text.lines().any(follows)))
}

fn has_unit(root: &Path, unit: &str) -> bool {
    UNIT_DIRS.iter().any(|dir| root.join(dir).join(unit).exists())
}

/// Returns true if systemd has a unit for weave-docker
pub(super) fn has_docker() -> bool {
    has_unit(Path::new("/"), DOCKER_UNIT)
}

/// Returns true if systemd starts weave-docker with Docker
pub(super) fn starts_docker() -> bool {
    runs() && unit_lifecycle::is_enabled(DOCKER_UNIT)
}

/// Returns the process id of the unit's weaved
pub(super) fn main_pid() -> Option<u32> {
    let pid = process::output("systemctl", &["show", "--property=MainPID", "--value", UNIT]);
    pid.ok()?.trim().parse().ok()
}

/// The configuration of a unit before a launch changed it
pub(super) struct Earlier {
    unit: &'static str,
    environment: Replaced,
    restart: bool,
}

impl Earlier {
    /// Writes the environment file of a unit, and sets if it restarts after a failure
    fn replace(unit: &'static str, path: &str, environment: &str, restart: bool) -> Result<Self> {
        let earlier = Self {
            unit,
            restart: unit_lifecycle::restarts_on_failure(unit),
            environment: files::replace(Path::new(path), environment)?,
        };
        if let Err(error) = unit_lifecycle::set_restart_on_failure(unit, restart) {
            earlier.restore();
            return Err(error);
        }
        // Reset the start limit after recent failures.
        systemctl(&["reset-failed", unit]);
        Ok(earlier)
    }

    /// Restores the configuration after a failed start
    pub(super) fn restore(self) {
        self.environment.restore();
        if let Err(error) = unit_lifecycle::set_restart_on_failure(self.unit, self.restart) {
            print::warning(&one_line(&error));
        }
    }
}

/// Configures the unit of weave-docker, which then starts with Docker
pub(super) fn prepare_docker(environment: &str, restart: bool) -> Result<()> {
    Earlier::replace(DOCKER_UNIT, DOCKER_ENVIRONMENT, environment, restart)?;
    unit_lifecycle::set_start_on_boot(DOCKER_UNIT, restart);
    Ok(())
}

/// Starts or restarts weave-docker with this environment file, and waits until it is ready
pub(super) fn start_docker(environment: &str, restart: bool) -> Result<()> {
    let earlier = Earlier::replace(DOCKER_UNIT, DOCKER_ENVIRONMENT, environment, restart)?;
    let log = Log::journal(DOCKER_UNIT);
    // A running weave-docker has other flags.
    if !systemctl(&["restart", DOCKER_UNIT]) {
        // The unit keeps trying, from now on with its earlier flags.
        if !earlier.environment.existed() {
            systemctl(&["stop", DOCKER_UNIT]);
        }
        earlier.restore();
        let cause = log.last_error().unwrap_or_else(|| "its unit failed".to_owned());
        bail!("weave-docker did not start: {cause} (its log is {log})");
    }
    unit_lifecycle::set_start_on_boot(DOCKER_UNIT, restart);
    Ok(())
}

/// Restarts a weave-docker that an administrator started without a launch
pub(super) fn restart_running_docker() -> Result<()> {
    if has_docker() && !systemctl(&["try-restart", DOCKER_UNIT]) {
        bail!("weave-docker did not start; its log is in journalctl -u weave-docker");
    }
    Ok(())
}

/// Writes the environment file of weaved, and starts its unit
pub(super) fn start(environment: &str, restart: bool) -> Result<(Started, Log, Earlier)> {
    let earlier = Earlier::replace(UNIT, ENVIRONMENT, environment, restart)?;
    let log = Log::journal(UNIT);
    let child = Command::new("systemctl")
        .args(["start", UNIT])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    match child {
        Ok(child) => Ok((Started::Unit(child), log, earlier)),
        Err(error) => {
            earlier.restore();
            Err(error).context("cannot run systemctl")
        }
    }
}

/// Sets if systemd starts weaved at boot
pub(super) fn set_start_on_boot(start: bool) {
    unit_lifecycle::set_start_on_boot(UNIT, start);
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::tempdir;

    use super::*;

    #[test]
    fn finds_the_unit_of_weave_net() {
        let directory = tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        write(
            "other.service",
            "# ExecStart=docker attach weave\nExecStart=/usr/bin/docker attach weavescope\n",
        );
        assert_eq!(former_unit_in(directory.path()), None);
        write(
            "weave.service",
            "[Service]\r\nExecStart=/usr/bin/docker attach weave\r\n",
        );
        assert_eq!(
            former_unit_in(directory.path()),
            Some(directory.path().join("weave.service"))
        );
    }

    #[test]
    fn is_usable_only_with_running_systemd_and_unit() {
        let root = tempdir().unwrap();
        assert!(!is_usable_below(root.path()));
        fs::create_dir_all(root.path().join("usr/lib/systemd/system")).unwrap();
        fs::write(root.path().join("usr/lib/systemd/system/weaved.service"), "").unwrap();
        assert!(!is_usable_below(root.path()));
        fs::create_dir_all(root.path().join("run/systemd/system")).unwrap();
        assert!(is_usable_below(root.path()));
    }
}
