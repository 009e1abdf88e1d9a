//! Files and enabled units that launches leave on a host, until a reset removes them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::files::{self, Replaced};
use super::record::{DOCKER_FLAGS, HEADER, WEAVED_FLAGS, words};
use super::systemd::{self, DOCKER_ENVIRONMENT, ENVIRONMENT};
use super::unit_lifecycle::{self, DOCKER_UNIT, UNIT, remove, systemctl};
use crate::conf;

/// A unit that launches configure
#[derive(Debug, Clone, Copy)]
pub(super) struct LaunchFiles {
    unit: &'static str,
    /// Environment file with its flags, and the password if there is one
    environment: &'static str,
    /// Environment file of a start without systemd, which does not survive a reboot
    note: Option<&'static str>,
}

pub(super) const WEAVED: LaunchFiles = LaunchFiles {
    unit: UNIT,
    environment: ENVIRONMENT,
    note: None,
};

pub(super) const WEAVE_DOCKER: LaunchFiles = LaunchFiles {
    unit: DOCKER_UNIT,
    environment: DOCKER_ENVIRONMENT,
    note: Some("/run/weave/weave-docker.env"),
};

impl LaunchFiles {
    /// Writes the environment file of a start without systemd
    pub(super) fn note(self, text: &str) -> Result<Option<Replaced>> {
        self.note
            .map(|note| files::replace(Path::new(note), text))
            .transpose()
    }

    /// Returns true if a launch for the weaved behind this socket started the program, and no reset followed
    pub(super) fn exist_for(self, socket: &Path) -> bool {
        self.flags_for(socket).is_some()
    }

    /// Returns the flags of that launch
    pub(super) fn flags_for(self, socket: &Path) -> Option<Vec<String>> {
        let mut texts = self.files().filter_map(|file| fs::read_to_string(file).ok());
        let text = texts.find(|text| text.starts_with(HEADER) && socket_of(text) == socket)?;
        Some(flags_of(&text))
    }

    /// Returns the value of a flag of the last launch, or else of the configuration file; `name` includes the equals
    /// sign, as in `--flag=`
    pub(super) fn flag(self, name: &str) -> Option<String> {
        let of_launch = |file| flag_of(&fs::read_to_string(file).ok()?, name);
        let of_file = || {
            Some(
                conf::file()
                    .settings()
                    .text(name.trim_matches(['-', '=']))?
                    .to_owned(),
            )
        };
        self.files().find_map(of_launch).or_else(of_file)
    }

    fn files(self) -> impl Iterator<Item = &'static Path> {
        self.note.into_iter().chain([self.environment]).map(Path::new)
    }

    /// Stops and disables the unit, and removes the files of launches, unless they are for the weaved of another socket
    ///
    /// # Errors
    ///
    /// If a part cannot be removed; the error contains the command that removes it.
    pub(super) fn remove(self, socket: &Path) -> Result<()> {
        let removed =
            |path: &str| removed(Path::new(path), socket).with_context(|| format!("cannot remove {path}"));
        self.note.map(removed).transpose()?;
        if removed(self.environment)? && systemd::runs() {
            // Also stops a unit that waits for its next start.
            systemctl(&["stop", self.unit]);
            unit_lifecycle::reset(self.unit)?;
        }
        Ok(())
    }
}

/// Removes an environment file that a launch wrote; returns false if the file is for another socket
fn removed(path: &Path, socket: &Path) -> io::Result<bool> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(socket == conf::socket());
        }
        other => other?,
    };
    if socket_of(&text) != socket {
        return Ok(false);
    }
    // Keep files that an administrator wrote.
    if text.starts_with(HEADER) {
        remove(path)?;
    }
    Ok(true)
}

/// Returns the socket of weaved among the flags of an environment file
pub(super) fn socket_of(text: &str) -> PathBuf {
    flag_of(text, "--socket=").map_or_else(|| conf::socket().to_owned(), PathBuf::from)
}

/// Returns the value of a flag in an environment file
fn flag_of(text: &str, name: &str) -> Option<String> {
    let flags = flags_of(text);
    flags
        .iter()
        .find_map(|word| Some(word.strip_prefix(name)?.to_owned()))
}

fn flags_of(text: &str) -> Vec<String> {
    [words(text, WEAVED_FLAGS), words(text, DOCKER_FLAGS)].concat()
}

#[cfg(test)]
mod tests {
    use tempfile::tempdir;

    use super::*;

    #[test]
    fn removes_only_files_of_launches_for_this_socket() {
        let dir = tempdir().unwrap();
        let path = dir.path().join("weave/weaved.env");
        let (default, other) = (conf::socket(), Path::new("/run/other"));
        assert!(
            removed(&path, default).unwrap(),
            "the unit may be enabled without a file"
        );
        assert!(!removed(&path, other).unwrap());

        let elsewhere = format!("{HEADER}WEAVED_FLAGS=\"--port=7000 --socket=/run/other\"\n");
        let here = format!("{HEADER}WEAVE_DOCKER_FLAGS=\"--tls\"\nWEAVE_PASSWORD=\"secret\"\n");
        for (text, socket, matches_socket, remains) in [
            ("WEAVED_FLAGS=\"by hand\"\n", default, true, true),
            (&elsewhere, default, false, true),
            (&elsewhere, other, true, false),
            (&here, other, false, true),
            (&here, default, true, false),
        ] {
            fs::create_dir_all(dir.path().join("weave")).unwrap();
            fs::write(&path, text).unwrap();
            assert_eq!(removed(&path, socket).unwrap(), matches_socket, "{text}");
            assert_eq!(path.exists(), remains, "{text}");
        }
        assert!(!dir.path().join("weave").exists());
    }
}
