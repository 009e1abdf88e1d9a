//! Calls of other CNI plugins.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use cni::call::required;
use cni::{Code, Failure};

use crate::variable;

/// A program that is a CNI plugin
#[derive(Debug)]
pub(crate) struct Plugin(PathBuf);

impl Plugin {
    /// Finds a plugin in the directories of the runtime
    pub(crate) fn in_cni_path(name: &str) -> Result<Self, Failure> {
        Self::find(name, &required::<String>(&variable, "CNI_PATH")?)
    }

    /// Finds a plugin in directories that colons separate
    pub(crate) fn find(name: &str, directories: &str) -> Result<Self, Failure> {
        // Under these names, this program would call itself without end.
        if name.contains('/') || ["weave-cni", "weave-net"].contains(&name) {
            return Err(Code::Configuration.because(format!("{name:?} is no name of an IPAM plugin")));
        }
        let mut files = std::env::split_paths(directories).map(|directory| directory.join(name));
        files.find(|file| file.is_file()).map(Self).ok_or_else(|| {
            Code::Configuration.because(format!(
                "the CNI plugin {name:?} is not in {directories}; install it there"
            ))
        })
    }

    /// Runs a command with these variables beside those of this process; returns its output, or its error
    pub(crate) fn run(
        &self,
        command: &str,
        variables: &[(&str, &str)],
        input: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        let program = self.0.display();
        let failed = |error| Code::Io.because(format!("cannot run {program}: {error}"));
        let mut child = Command::new(&self.0)
            .env("CNI_COMMAND", command)
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(failed)?;
        let stdin = child.stdin.take();
        let output = std::thread::scope(|scope| {
            // A plugin that ends early tells the cause itself.
            scope.spawn(|| stdin.map(|mut stdin| stdin.write_all(input)));
            child.wait_with_output()
        });
        let output = output.map_err(failed)?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let without_text = || Code::Other.because(format!("{program} has failed: {}", output.status));
        Err(serde_json::from_slice(&output.stdout).unwrap_or_else(|_no_json| without_text()))
    }
}
