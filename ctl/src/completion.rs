//! Shell completion, with the containers, peers, targets, names and subnets of this host.

mod quoting;

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use api::{Route, routes};
use clap_complete::Shell;
use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use clap_complete::env::CompleteEnv;
use serde::de::DeserializeOwned;

use self::quoting::SHELLS;
use crate::daemon::Daemon;
use crate::docker::{SOCKET, docker};
use crate::{netns, text};

/// Variable by which a completion script asks weavectl for candidates
const VARIABLE: &str = "COMPLETE";
/// Time limit for weaved and for Docker, because a shell waits
const TIMEOUT: Duration = Duration::from_secs(1);
/// End of the completion script for zsh, which runs the script as a function to complete the first word
const ZSH_END: &str = "\
compdef _clap_dynamic_completer_weavectl weave
if [[ ${funcstack[1]} == _weavectl ]]; then
    _clap_dynamic_completer_weavectl
fi
";
/// Names of weavectl
const NAMES: [&str; 2] = ["weavectl", "weave"];

/// Prints the candidates and ends the process, if a completion script runs weavectl
pub(crate) fn answer_shell(command_line: fn() -> clap::Command) {
    let command_line = || {
        let mut command = command_line();
        command.build();
        options_last(command)
    };
    CompleteEnv::with_factory(command_line)
        .var(VARIABLE)
        .shells(SHELLS)
        .complete();
}

/// Hides all options: clap_complete offers hidden ones if nothing else matches, so that the only container, peer or
/// name completes the word
fn options_last(command: clap::Command) -> clap::Command {
    let hidden = |arg: clap::Arg| {
        let is_hidden = arg.is_hide_set() || !arg.is_positional();
        arg.hide(is_hidden)
    };
    command.mut_args(hidden).mut_subcommands(options_last)
}

/// Returns the completion script for a shell, for all names of weavectl
pub(crate) fn script(shell: Shell) -> Result<String> {
    if shell == Shell::Bash {
        return registration(shell, "weavectl");
    }
    if shell == Shell::Zsh {
        let names = NAMES.join(" ");
        let script = registration(shell, "weavectl")?;
        return Ok(format!("#compdef {names}\n{script}{ZSH_END}"));
    }
    NAMES.iter().map(|name| registration(shell, name)).collect()
}

/// Returns the script for one name of weavectl
fn registration(shell: Shell, name: &str) -> Result<String> {
    let completer = SHELLS
        .completer(&shell.to_string())
        .with_context(|| format!("there is no completion for {shell}"))?;
    let mut script = Vec::new();
    completer.write_registration(VARIABLE, "weavectl", name, "weavectl", &mut script)?;
    String::from_utf8(script).context("the completion script is no text")
}

/// Names of `ip netns`, and of running Docker containers
pub(crate) fn containers() -> ArgValueCandidates {
    ArgValueCandidates::new(container_names)
}

/// Containers, and `net:` with the subnets that addresses come from
pub(crate) fn containers_and_subnets() -> ArgValueCandidates {
    ArgValueCandidates::new(|| subnet_specs().into_iter().chain(container_names()).collect())
}

/// `net:` with the subnets that addresses come from
pub(crate) fn subnets() -> ArgValueCandidates {
    ArgValueCandidates::new(subnet_specs)
}

/// Nicknames of peers
pub(crate) fn peers() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        let keys = ask(&routes::KEYS).unwrap_or_default();
        let candidate = |api::PeerKey { peer, .. }: &api::PeerKey| {
            CompletionCandidate::new(text::peer_argument(peer)).help(Some(peer.name.to_string().into()))
        };
        keys.iter().map(candidate).collect()
    })
}

/// Peers to which weaved keeps connecting
pub(crate) fn targets() -> ArgValueCandidates {
    ArgValueCandidates::new(|| candidates(ask(&routes::TARGETS).unwrap_or_default()))
}

/// DNS names of containers
pub(crate) fn names() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        let names = api::without_default_hostnames(&ask(&routes::NAMES).unwrap_or_default());
        candidates(names.into_iter().map(|entry| entry.name))
    })
}

fn candidates(values: impl IntoIterator<Item = impl ToString>) -> Vec<CompletionCandidate> {
    let mut values: Vec<String> = values.into_iter().map(|value| value.to_string()).collect();
    // A line break would end a candidate, and one that begins with a dash would be a flag.
    values.retain(|value| !value.starts_with('-') && !value.contains(model::is_invisible));
    values.sort();
    values.dedup();
    values.into_iter().map(CompletionCandidate::new).collect()
}

fn container_names() -> Vec<CompletionCandidate> {
    candidates(netns::names().chain(docker_containers()))
}

fn docker_containers() -> Vec<String> {
    if !Path::new(SOCKET).exists() {
        return Vec::new();
    }
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(docker(&["ps", "--format={{.Names}}"])));
    let names = receiver.recv_timeout(TIMEOUT);
    let names = names.ok().and_then(Result::ok).unwrap_or_default();
    names.lines().map(str::to_owned).collect()
}

fn subnet_specs() -> Vec<CompletionCandidate> {
    let status = ask(&routes::STATUS);
    let range = status.and_then(|status| Some(format!("net:{}", status.ipam?.range)));
    candidates(["net:default".to_owned()].into_iter().chain(range))
}

/// Returns the response of the weaved of this host, if it answers soon
fn ask<Response: DeserializeOwned>(route: &Route<(), Response>) -> Option<Response> {
    let socket = std::env::var_os("WEAVE_SOCKET").filter(|socket| !socket.is_empty());
    let socket = socket.unwrap_or_else(|| crate::conf::socket().into());
    let daemon = Daemon::new(Path::new(&socket)).ok()?;
    daemon.with_timeout(TIMEOUT).ok()?.call(route).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_cannot_be_arguments_are_not_offered() {
        let offered = candidates(["web", "--force", "a\nb", "a\tb", "\x1b[2J", "my web"]);
        let offered: Vec<_> = offered.iter().map(CompletionCandidate::get_value).collect();
        assert_eq!(offered, ["my web", "web"]);
    }
}
