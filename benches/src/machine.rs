//! The machine of the measurements.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use lab::command::run_here;
use lab::requirement::is_guest;
use lab::weave::program;
use serde::{Deserialize, Serialize};

use crate::path::rival;

/// The machine, its kernel, and the versions of involved programs
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Machine {
    /// Release of the kernel
    pub kernel: String,
    /// The kernel is that of a guest
    pub is_guest: bool,
    /// The CPU is that of a virtual machine
    #[serde(default)]
    pub is_virtual: bool,
    /// Model of the CPU
    pub cpu: String,
    /// Number of CPUs available to this program
    pub cpus: usize,
    /// Load average of the last minute; a guest sees only its own
    pub load: String,
    /// Unix time in seconds
    pub time: u64,
    /// Cargo profile of the measured programs, from the name of their directory
    #[serde(default)]
    pub profile: String,
    /// Versions of involved programs
    pub versions: BTreeMap<String, String>,
}

impl Machine {
    /// Reads the current state; unreadable values are empty
    pub fn here() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let cpuinfo = read("/proc/cpuinfo");
        let time = SystemTime::now().duration_since(UNIX_EPOCH);
        let weaved = program("weaved").unwrap_or_default();
        let rivals = ["wireguard-go", "nebula"].map(|name| rival(name).unwrap_or_default());
        let measured = rivals.iter().chain([&weaved]).map(PathBuf::as_path);
        let programs = measured.chain(PROGRAMS.map(Path::new));
        Self {
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            is_guest: is_guest(),
            is_virtual: field(&cpuinfo, "flags").is_some_and(|flags| flags.contains("hypervisor")),
            cpu: field(&cpuinfo, "model name").unwrap_or_default().to_owned(),
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            load: first_word(&read("/proc/loadavg")).to_owned(),
            time: time.map_or(0, |since| since.as_secs()),
            profile: profile(&weaved).to_owned(),
            versions: programs.filter_map(version).collect(),
        }
    }

    /// Returns the version of the measured weaved, with its commit
    pub(crate) fn weaved(&self) -> &str {
        self.versions.get("weaved").map_or("weaved", String::as_str)
    }

    /// Returns the kind of kernel
    pub const fn place(&self) -> &'static str {
        if self.is_guest { "guest" } else { "native" }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            kernel,
            cpu,
            cpus,
            load,
            ..
        } = self;
        let place = self.place();
        let kind = if self.is_virtual { " (virtual)" } else { "" };
        write!(
            f,
            "{place}, Linux {kernel}, {cpus} × {cpu}{kind}, load {load} at the start"
        )
    }
}

/// Programs with recorded versions
const PROGRAMS: [&str; 3] = ["iperf3", "ovs-dpctl", "rustc"];

/// Returns the name of a program, and the first line of its `--version`
fn version(program: &Path) -> Option<(String, String)> {
    let said = run_here(&[program.to_str()?, "--version"]).ok()?.ok().ok()?;
    let name = program.file_name()?.to_str()?;
    // Nebula does not print its name.
    let line = said.lines().next()?.trim().replace("Version:", name);
    Some((name.to_owned(), line))
}

fn profile(program: &Path) -> &'static str {
    match program
        .parent()
        .and_then(|directory| directory.file_name()?.to_str())
    {
        Some("dist") => "dist: static, as packaged",
        Some("release") => "release",
        Some("debug") => "dev: not optimized",
        Some(_) | None => "unknown",
    }
}

/// Returns the value of the first line `name : value`
pub(crate) fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    let found = fields.find(|(key, _value)| key.trim() == name);
    found.map(|(_key, value)| value.trim())
}

fn first_word(text: &str) -> &str {
    text.split_whitespace().next().unwrap_or_default()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a machine for tests
    pub(crate) fn some_machine(is_guest: bool) -> Machine {
        Machine {
            kernel: "6.1.0".to_owned(),
            is_guest,
            cpu: "CPU".to_owned(),
            cpus: 2,
            load: "0.10".to_owned(),
            ..Machine::default()
        }
    }

    #[test]
    fn finds_field_of_proc_file_by_name() {
        let text = "processor\t: 0\nmodel name\t: Some CPU @ 2 GHz\n\nmodel name\t: other\n";
        assert_eq!(field(text, "model name"), Some("Some CPU @ 2 GHz"));
        assert_eq!(field(text, "model"), None);
    }
}
