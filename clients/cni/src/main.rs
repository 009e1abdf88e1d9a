//! weave-cni, the plugin by which container runtimes put containers on the network.
//!
//! | called | as | module |
//! |---|---|---|
//! | with `CNI_COMMAND` | a CNI plugin | [`interfaces`] |
//! | the same, under the name `weave-ipam` | an IPAM plugin for other CNI plugins | [`addresses`] |
//! | the same, under the name `loopback` | the reference plugin of that name | [`loopback`] |
//! | with `create`, `setup`, `teardown` or `info` | a plugin of netavark | [`podman`] |
//!
//! It only translates: weaved makes the interfaces, stores them, and repairs them.
#![forbid(unsafe_code)]
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the runtime reads the output"
)]

mod addresses;
mod delegate;
mod host;
mod interfaces;
mod labels;
mod loopback;
mod mounts;
mod nomad;
mod podman;
mod status;
mod weaved;

use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::ExitCode;

use cni::call::{Config, required};
use cni::{Code, Failure, Version};
use serde_json::{Value, json};

/// The output of a call; none for a command without a result
type Reply = Result<Option<Value>, Failure>;

const ABOUT: &str =
    "A network plugin for CNI and netavark, which container runtimes call; weavectl cni install sets it up.";

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (program, arguments) = words.split_first().unwrap_or((&"", &[]));
    let reply = match (variable("CNI_COMMAND"), arguments) {
        (_, [command @ ("create" | "setup" | "teardown" | "info"), rest @ ..]) => {
            podman::run(command, rest).map_err(|failure| json!({"error": failure.message}))
        }
        (_, [labels::COMMAND, container, socket]) => labels::send(container, socket)
            .map(|()| None)
            .map_err(|failure| json!({"error": failure.message})),
        (Some(command), _) => {
            let name = Path::new(program).file_name().and_then(|name| name.to_str());
            let mut version = Version::NEWEST;
            run(&command, name.unwrap_or_default(), &mut version).map_err(|failure| {
                let mut failure = json!(failure);
                failure["cniVersion"] = version.name().into();
                failure
            })
        }
        (None, [] | ["--help" | "-h" | "--version" | "-V"]) => {
            let text = format!(
                "weave-cni {}\n{ABOUT}\nCNI versions: {}",
                env!("LONG_VERSION"),
                Version::ALL.join(", ")
            );
            return print(&text, ExitCode::SUCCESS);
        }
        (None, _) => {
            eprintln!("weave-cni: unknown arguments. {ABOUT}");
            return ExitCode::from(2);
        }
    };
    match reply {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(result)) => print(&result, ExitCode::SUCCESS),
        Err(failure) => print(&failure, ExitCode::FAILURE),
    }
}

fn print(text: &impl std::fmt::Display, code: ExitCode) -> ExitCode {
    writeln!(std::io::stdout(), "{text}").map_or(ExitCode::FAILURE, |()| code)
}

/// Runs a command of CNI as the plugin with this name; sets `version` to that of the configuration
fn run(command: &str, name: &str, version: &mut Version) -> Reply {
    if command == "VERSION" {
        // Runtimes differ in whether they send any input.
        return Ok(Some(
            json!({"cniVersion": version.name(), "supportedVersions": Version::ALL}),
        ));
    }
    let input = input()?;
    let config = Config::parse(&input)?;
    *version = config.version()?;
    let since = match command {
        "ADD" | "DEL" => *version,
        "CHECK" => Version::CHECK,
        "GC" | "STATUS" => Version::NEWEST,
        _ => return Err(Code::Variable.because(format!("CNI_COMMAND {command:?} is unknown"))),
    };
    if *version < since {
        return Err(Code::Version.because(format!("{command} needs cniVersion {} or later", since.name())));
    }
    if ["ADD", "CHECK"].contains(&command) {
        required::<String>(&variable, "CNI_NETNS")?;
    }
    if name == loopback::NAME {
        return loopback::run(command, *version);
    }
    let mut weaved = weaved::Weaved::new(config.socket.as_deref())?;
    if command == "STATUS" {
        weaved = weaved.with_timeout(status::TIMEOUT);
    }
    match name == cni::call::IPAM {
        true => addresses::run(command, &config, &weaved),
        false => interfaces::run(command, &config, &input, &weaved),
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads the standard input, but no more than shows that it is too large
fn input() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = std::io::stdin()
        .take(cni::INPUT_LIMIT as u64 + 1)
        .read_to_end(&mut bytes);
    read.map_err(|error| Code::Io.because(format!("cannot read the standard input: {error}")))?;
    Ok(bytes)
}

/// Reports what does not fail the call; runtimes log the standard error
fn warn(text: &impl std::fmt::Display) {
    let _closed = writeln!(std::io::stderr(), "weave-cni: {text}");
}
