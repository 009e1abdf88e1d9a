//! An interactive program in a terminal, driven by keys and judged by its screen.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::command::{DEADLINE, is_installed, run};
use crate::requirement::Skip;
use crate::topology::Host;

/// A terminal of tmux with one program on a host; ends with it on drop
#[derive(Debug)]
pub struct Terminal {
    host: Host,
    socket: PathBuf,
}

impl Terminal {
    /// Starts a program in a directory that is its home
    pub fn start(host: &Host, home: &Path, environment: &[(&str, &str)], line: &[&str]) -> Result<Self> {
        ensure!(
            is_installed("tmux")?,
            Skip("this machine has no tmux; cargo xtask setup installs it".to_owned())
        );
        fs::create_dir_all(home).with_context(|| format!("cannot create {}", home.display()))?;
        let terminal = Self {
            host: host.clone(),
            socket: home.join("tmux"),
        };
        let mut command = host.command("tmux");
        command
            .args(["-u", "-f", "/dev/null", "-S"])
            .arg(&terminal.socket)
            .args(["new-session", "-d", "-x", "160", "-y", "50"])
            .args(line)
            .env("HOME", home)
            .env("LC_ALL", "C.UTF-8")
            .envs(environment.iter().copied())
            .current_dir(home);
        run(command, DEADLINE)?.ok()?;
        Ok(terminal)
    }

    /// Types a text
    pub fn text(&self, text: &str) -> Result<()> {
        self.tmux(&["send-keys", "-l", "--", text]).map(drop)
    }

    /// Presses keys, which have the names of tmux: `Tab`, `C-u`
    pub fn keys(&self, keys: &[&str]) -> Result<()> {
        self.tmux(&[&["send-keys", "--"], keys].concat()).map(drop)
    }

    /// Returns the text on the screen, without space around it
    pub fn screen(&self) -> Result<String> {
        let screen = self.tmux(&["capture-pane", "-p"])?;
        Ok(screen.trim().to_owned())
    }

    fn tmux(&self, line: &[&str]) -> Result<String> {
        let mut command = self.host.command("tmux");
        command.arg("-S").arg(&self.socket).args(line);
        run(command, DEADLINE)?.ok()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Without a server, its program has ended.
        self.tmux(&["kill-server"]).ok();
    }
}
