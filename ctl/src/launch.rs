//! `launch`: checks the flags, starts weaved, and waits until it is ready.
//!
//! ```text
//!  flags ──► Settings ──► systemd unit ───────┐
//!                    └──► background process ─┴──► ready::wait ──► ready, or the cause of the failure
//! ```

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api::{Health, routes};
use api_client::ClientError;
use options::Given;

use self::docker_settings::Docker;
use self::settings::Settings;
use crate::daemon::Daemon;
use crate::exit::wrong_usage;
use crate::process::{Process, wait_until};
use crate::{password, print, targets, text};

mod agent;
mod docker;
mod docker_settings;
mod launch_files;
mod log;
mod ready;
mod settings;
mod start;
mod systemd;
#[cfg(test)]
mod testing;
mod unit_lifecycle;

pub(crate) use self::agent::find_agent;
pub(crate) use self::docker::end as end_docker;
pub(crate) use self::settings::LaunchArgs;
pub(crate) use self::start::become_detached;
pub(crate) use self::systemd::runs as runs_systemd;

/// Variables of Weave Net without effect, and their replacements
const OBSOLETE_VARIABLES: [(&str, &str); 5] = [
    (
        "WEAVE_STATUS_ADDR",
        "status is served on weaved's socket only; --metrics-address serves metrics",
    ),
    (
        "WEAVE_HTTP_ADDR",
        "the API is served on weaved's socket only; --metrics-address serves metrics",
    ),
    (
        "WEAVE_DOCKER_ARGS",
        "weaved does not run in a container; use a drop-in of its systemd unit",
    ),
    (
        "DOCKER_BRIDGE",
        "use --dns-listen-address for another bridge than docker0",
    ),
    ("WEAVE_NO_BRIDGED_FASTDP", "use --no-fastdp"),
];

/// Maximum time for a killed weaved to disappear
const END_LIMIT: Duration = Duration::from_secs(2);

pub(crate) fn launch(mut args: Given<LaunchArgs>, daemon: &Daemon) -> Result<()> {
    let by_systemd = !args.options.no_systemd && systemd::is_usable();
    args.options
        .read_password(password::for_launch)
        .map_err(wrong_usage)?;
    let settings = Settings::new(args, daemon.socket()).map_err(wrong_usage)?;
    ensure!(
        nix::unistd::geteuid().is_root(),
        "weaved changes the network of this host; run weavectl launch as root"
    );
    for (variable, instead) in OBSOLETE_VARIABLES {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            print::warning(&format!("{variable} has no effect: {instead}"));
        }
    }
    match health(daemon) {
        Ok(health) => return complete(&settings, &health, daemon, by_systemd),
        Err(error) if error.is_not_running() => {}
        Err(error) => return Err(error.into()),
    }
    let (mut started, log) = if by_systemd {
        systemd::start(&settings)?
    } else {
        start::start(&settings)?
    };
    match ready::wait(daemon, &mut started) {
        Ok(pid) => {
            if by_systemd {
                systemd::set_start_on_boot(settings.restart);
            }
            print::text(&format_args!("weaved is running (pid {pid})\n"))?;
            print_security(daemon)?;
            start_docker(&settings, daemon, by_systemd)?;
            targets::print_results(settings.peers(), daemon)
        }
        Err(error) => {
            started.stop();
            match log.last_error() {
                Some(error) => bail!("weaved did not start: {error} (its log is {log})"),
                None => Err(error.context(format!("weaved did not start; its log is {log}"))),
            }
        }
    }
}

/// Keeps the running weaved, and starts weave-docker if it is missing or has other flags
///
/// # Errors
///
/// If weaved runs without some of the given flags.
fn complete(settings: &Settings, running: &Health, daemon: &Daemon, by_systemd: bool) -> Result<()> {
    let pid = running.pid;
    print::text(&format_args!("weaved is already running (pid {pid})\n"))?;
    start_docker(settings, daemon, by_systemd)?;
    // In a container, /proc may not show weaved.
    let Some(arguments) = Process::with_id(pid).arguments() else {
        return Ok(());
    };
    let missing = settings.weaved.missing_args(&settings.given, &arguments)?;
    let (flags, peers): (Vec<String>, Vec<String>) =
        missing.into_iter().partition(|flag| flag.starts_with("--"));
    if flags.is_empty() && peers.is_empty() {
        return Ok(());
    }
    let mut remedies = Vec::new();
    if !flags.is_empty() {
        remedies.push(format!(
        "{}: a running weaved cannot change its flags; run weavectl stop, then weavectl launch with all flags",
            flags.join(" ")
        ));
    }
    if !peers.is_empty() {
        let peers = peers.join(" ");
        remedies.push(format!("{peers}: run weavectl connect {peers}"));
    }
    bail!("weaved runs without {}", remedies.join("; and without "))
}

/// Prints a warning if the network has no password or a weak one
fn print_security(daemon: &Daemon) -> Result<()> {
    let Ok(status) = daemon.call(&routes::STATUS) else {
        return Ok(());
    };
    match text::security_warning(&status.security) {
        Some(line) => print::text(&format_args!("{line}\n")),
        None => Ok(()),
    }
}

/// Starts weave-docker, or stops the one of an earlier launch with --no-docker
fn start_docker(settings: &Settings, daemon: &Daemon, by_systemd: bool) -> Result<()> {
    for warning in settings.docker.iter().flat_map(Docker::warnings) {
        print::warning(&warning);
    }
    let result = match &settings.docker {
        Some(docker) => docker.start(by_systemd, settings.restart, settings.log_file.as_deref())?,
        None => docker::stop_for_no_docker(daemon.socket())?,
    };
    match result {
        Some(text) => print::text(&format_args!("{text}\n")),
        None => Ok(()),
    }
}

/// Requests the health of weaved; repeats the request while a stopping weaved drops connections
fn health(daemon: &Daemon) -> Result<Health, ClientError> {
    let mut response = daemon.call(&routes::HEALTH);
    wait_until(
        || {
            if matches!(response, Err(ClientError::Exchange(_))) {
                response = daemon.call(&routes::HEALTH);
            }
            !matches!(response, Err(ClientError::Exchange(_)))
        },
        END_LIMIT,
    );
    response
}

/// Disables the unit of the weaved behind this socket, and removes the files of launches
pub(crate) fn forget(socket: &Path) -> Result<()> {
    launch_files::WEAVED.remove(socket)
}
