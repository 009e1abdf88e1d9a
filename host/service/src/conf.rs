//! The configuration file of a service.

use std::env;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use options::{CONF_VARIABLE, ConfFile, Sources};

/// Variable of a process that has the variables of the file
const APPLIED: &str = "WEAVE_CONFIG_APPLIED";

/// Reads the configuration file; must be the first step of a program
///
/// If the file has variables for the process, such as `PATH` or `LD_PRELOAD`, the program starts again with them. It
/// keeps its process id and the descriptors from systemd.
pub fn conf_file() -> ConfFile {
    let file = ConfFile::load(env::var_os(CONF_VARIABLE), |path| File::open(path));
    if !file.variables().is_empty() && env::var_os(APPLIED).is_none() {
        let error = match env::current_exe() {
            Ok(program) => Command::new(program)
                .args(env::args_os().skip(1))
                .envs(file.variables().iter().cloned())
                .env(APPLIED, "1")
                .exec(),
            Err(error) => error,
        };
        let path = file.path().display();
        let _closed = writeln!(
            io::stderr(),
            "warning: cannot set the variables of {path}: {error}"
        );
    }
    file
}

/// Returns the command line and the environment of this process, with the file
pub fn sources(file: &ConfFile) -> Sources<'_> {
    Sources {
        args: env::args_os().skip(1).collect(),
        variable: &|name| env::var_os(name),
        file,
    }
}
