//! Reactions of weaved to signals.

use std::fs;

use anyhow::{Result, ensure};
use api::PasswordState;
use lab::topology::{Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;
use nix::sys::signal::Signal;

use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "signals",
    "SIGHUP reopens the log file; SIGTERM, SIGINT and SIGQUIT stop weaved properly",
    act,
);

/// A password replaced in its file is accepted together with the old one
fn password_is_read_again(host: &Host) -> Result<()> {
    host.ctl(&["reset"])?;
    let file = host.files().join("password");
    fs::write(&file, "a first password that is long enough")?;
    host.launch(&Launch::plain().flag(&format!("--password-file={}", file.display())))?;
    let state = || Ok::<_, anyhow::Error>(host.status()?.security.password);
    ensure!(state()? == PasswordState::Set, "weaved has no password");
    fs::write(&file, "a second password that is long enough")?;
    host.signal_weaved(Signal::SIGHUP)?;
    wait_until("the new password is accepted, too", PATIENCE, || {
        Ok(state()? == PasswordState::Rotating)
    })?;
    host.ctl(&["reset"])?;
    host.launch(&Launch::plain())
}

fn act(lab: &mut Lab) -> Result<()> {
    let host = lab.host("host1")?;
    let log = host.log_file();
    let rotated = log.with_extension("log.1");
    let says = |text: &str| Ok(fs::read_to_string(&log).is_ok_and(|log| log.contains(text)));
    host.launch(&Launch::plain())?;
    let pid = host.weaved_pid()?;

    // Like logrotate
    fs::rename(&log, &rotated)?;
    host.signal_weaved(Signal::SIGHUP)?;
    wait_until("the log file is reopened", PATIENCE, || says("opened again"))?;
    ensure!(host.weaved_pid()? == pid, "SIGHUP ended weaved");
    password_is_read_again(&host)?;

    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGQUIT] {
        fs::write(&log, "")?;
        host.signal_weaved(signal)?;
        wait_until(&format!("{signal} stops weaved properly"), PATIENCE, || {
            says("] stopped")
        })?;
        wait_until("weaved is gone", PATIENCE, || {
            Ok(host
                .namespace()
                .processes()?
                .iter()
                .all(|process| process.name != "weaved"))
        })?;
        host.launch(&Launch::plain())?;
    }
    Ok(())
}
