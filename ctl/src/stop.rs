//! `stop` and `reset`.

use clap::Args;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::{Route, Stopping, routes};
use api_client::ClientError;
use model::IfName;

use crate::daemon::Daemon;
use crate::exit::{one_line, wrong_usage};
use crate::process::{self, Process, wait_until};
use crate::{launch, print};

#[derive(Debug, Args)]
pub(crate) struct ResetArgs {
    /// Clean this host even if weaved is not running
    #[arg(long)]
    pub(crate) force: bool,
    /// With --force, state directory to remove where weaved is not running [default: /var/lib/weave]
    #[arg(long, value_name = "DIR")]
    pub(crate) state_dir: Option<PathBuf>,
    /// With --force, datapath to remove where weaved is not running [default: weave]
    #[arg(long, value_name = "NAME")]
    pub(crate) datapath: Option<String>,
}

/// Time limit for weaved to end after it accepted the request
const STOP_LIMIT: Duration = Duration::from_secs(10);
/// Time limit for the kernel to close the socket of a killed weaved, and pause between requests
const SOCKET_CLOSE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(20));
/// Time limit of a reset, which also removes every interface and informs the peers
const RESET_LIMIT: Duration = Duration::from_secs(60);

pub(crate) fn stop(daemon: &Daemon) -> Result<()> {
    if let Err(error) = launch::remember(daemon) {
        print::warning(&format!(
            "the next launch will not know the settings: {}",
            one_line(&error)
        ));
    }
    match request_stop(daemon, &routes::STOP) {
        Ok(Stopping { pid }) => wait_for_end(pid, STOP_LIMIT, daemon),
        Err(error) if error.is_not_running() => bail!("weaved is not running"),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn reset(args: &ResetArgs, daemon: &Daemon) -> Result<()> {
    let force_only = [
        ("--state-dir", args.state_dir.is_some()),
        ("--datapath", args.datapath.is_some()),
    ];
    if let Some((flag, _)) = force_only.iter().find(|(_, is_given)| *is_given && !args.force) {
        return Err(wrong_usage(anyhow!(
            "{flag} requires --force; a running weaved knows its own"
        )));
    }
    let datapath: Option<IfName> = args.datapath.as_deref().map(str::parse).transpose()?;
    match daemon.call(&routes::HEALTH) {
        Err(error) if error.is_not_running() => {}
        Err(error @ (ClientError::Denied { .. } | ClientError::Connect { .. })) => return Err(error.into()),
        Ok(_) | Err(_) => {
            // weaved has to run while weave-docker removes its networks.
            launch::end_docker(daemon.socket())?;
            let warning = crate::ipam::warning_before_reset(daemon);
            match request_stop(&daemon.with_timeout(RESET_LIMIT)?, &routes::RESET) {
                Ok(Stopping { pid }) => {
                    wait_for_end(pid, RESET_LIMIT, daemon)?;
                    if let Some(warning) = &warning {
                        print::warning(warning);
                    }
                    launch::forget(daemon.socket())?;
                    return check_reset(daemon);
                }
                // A killed weaved takes a moment to end.
                Err(error) if error.is_not_running() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
    ensure!(
        args.force,
        "weaved is not running; to clean up this host without informing its peers: weavectl reset --force"
    );
    launch::end_docker(daemon.socket())?;
    // First disable the unit, so that systemd does not restart weaved meanwhile.
    launch::forget(daemon.socket())?;
    clean_up(args, datapath, daemon)
}

/// Fails if the weaved that has just ended could not remove everything
fn check_reset(daemon: &Daemon) -> Result<()> {
    match std::fs::read_to_string(daemon.socket().with_added_extension(options::RESET_FAILURE)) {
        Ok(cause) => bail!("{cause}; afterward, run weavectl reset --force"),
        Err(_no_failure) => Ok(()),
    }
}

/// Returns true if a weaved has run on this host since the last reset, with the configured or default names
pub(crate) fn has_remains() -> bool {
    let setting = |variable, name, default: &str| {
        let of_file = || crate::conf::file().settings().text(name).map(str::to_owned);
        std::env::var(variable)
            .ok()
            .or_else(of_file)
            .unwrap_or_else(|| default.to_owned())
    };
    let state = PathBuf::from(setting(
        "WEAVE_STATE_DIR",
        "state-dir",
        options::DEFAULT_STATE_DIR,
    ))
    .join("weaved.redb");
    state.try_exists().unwrap_or(true)
        || crate::net_devices::mac(&setting("WEAVE_DATAPATH", "datapath", "weave")).is_some()
}

/// Requests a stop; repeats the request if a stopping weaved drops the connection, until the socket is closed
fn request_stop(daemon: &Daemon, route: &Route<(), Stopping>) -> Result<Stopping, ClientError> {
    let (limit, pause) = SOCKET_CLOSE;
    let started = Instant::now();
    loop {
        match daemon.call(route) {
            Err(error) if error.is_cut_off() && started.elapsed() < limit => std::thread::sleep(pause),
            result => return result,
        }
    }
}

fn wait_for_end(pid: u32, limit: Duration, daemon: &Daemon) -> Result<()> {
    let process = Process::with_id(pid);
    // In a container, /proc may not show weaved, so also check the socket.
    let is_gone = || {
        process.is_gone()
            && daemon
                .call(&routes::HEALTH)
                .map_or(true, |health| health.pid != pid)
    };
    ensure!(
        wait_until(is_gone, limit),
        "weaved (pid {pid}) is still running after {} s",
        limit.as_secs()
    );
    Ok(())
}

/// Runs `weaved --reset`, which removes the state of a weaved that no longer runs
fn clean_up(args: &ResetArgs, datapath: Option<IfName>, daemon: &Daemon) -> Result<()> {
    ensure!(
        nix::unistd::geteuid().is_root(),
        "cleaning up changes the network of this host; run weavectl as root"
    );
    let mut command = Command::new(process::weaved()?);
    command.arg("--reset").arg("--socket").arg(daemon.socket());
    if let Some(dir) = &args.state_dir {
        command.arg("--state-dir").arg(dir);
    }
    if let Some(name) = datapath {
        command.args(["--datapath", name.as_str()]);
    }
    let status = command
        .status()
        .with_context(|| format!("cannot run {}", command.get_program().display()))?;
    ensure!(status.success(), "weaved --reset failed ({status})");
    Ok(())
}
