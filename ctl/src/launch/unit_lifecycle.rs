//! Start of a unit after a failure, and at boot.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use crate::print;

pub(super) const UNIT: &str = "weaved.service";
pub(super) const DOCKER_UNIT: &str = "weave-docker.service";
/// Directory of drop-ins that do not survive a reboot (systemd.unit(5))
const DROP_INS: &str = "/run/systemd/system";
const NO_RESTART: &str = "no-restart.conf";
const TEXT: &str =
    "# Written by weavectl launch --no-restart; a launch without it removes it.\n[Service]\nRestart=no\n";

/// Sets if systemd restarts the unit after a failure, from its next start on
pub(super) fn set_restart_on_failure(unit: &str, restart: bool) -> Result<()> {
    let path = drop_in(unit);
    let has_changed = match restart {
        true => removed(&path),
        false => written(&path),
    };
    let has_changed = has_changed.with_context(|| format!("cannot change {}", path.display()))?;
    if has_changed {
        systemctl(&["daemon-reload"]);
    }
    Ok(())
}

/// Returns false after a launch with --no-restart
pub(super) fn restarts_on_failure(unit: &str) -> bool {
    !drop_in(unit).exists()
}

/// Sets if systemd starts the unit at boot
pub(super) fn set_start_on_boot(unit: &str, start: bool) {
    if is_enabled(unit) == start {
        return;
    }
    let verb = if start { "enable" } else { "disable" };
    if !systemctl(&[verb, unit]) {
        print::warning(&format!("systemctl {verb} {unit} failed; run it manually"));
    }
}

/// Restores the unit's state before any launch: disabled, and without our drop-in
pub(super) fn reset(unit: &str) -> Result<()> {
    set_restart_on_failure(unit, true)?;
    if is_enabled(unit) {
        systemctl(&["disable", unit]);
        ensure!(
            !is_enabled(unit),
            "{unit} still starts at boot; run: systemctl disable {unit}"
        );
    }
    Ok(())
}

/// Runs systemctl; returns true on success
pub(super) fn systemctl(line: &[&str]) -> bool {
    let mut command = Command::new("systemctl");
    command.args(line).stdin(Stdio::null());
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// Removes a file, and its directory unless that holds something else
pub(super) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    if let Some(directory) = path.parent() {
        let _not_empty = fs::remove_dir(directory);
    }
    Ok(())
}

pub(super) fn is_enabled(unit: &str) -> bool {
    systemctl(&["is-enabled", "--quiet", unit])
}

fn drop_in(unit: &str) -> PathBuf {
    Path::new(DROP_INS).join(format!("{unit}.d")).join(NO_RESTART)
}

fn removed(path: &Path) -> io::Result<bool> {
    match remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        other => other.map(|()| true),
    }
}

fn written(path: &Path) -> io::Result<bool> {
    if fs::read_to_string(path).is_ok_and(|text| text == TEXT) {
        return Ok(false);
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(path, TEXT)?;
    Ok(true)
}
