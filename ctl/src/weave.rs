//! The command line of Weave Net's script `weave`, which weavectl understands under that name.

mod commands;
mod lists;
mod template;

use std::ffi::OsString;
use std::path::Path;

use clap::{ArgAction, Args as _};

pub(crate) use self::commands::{OldCommand, run, run_old};
pub(crate) use self::lists::{line, ps, status};
use crate::launch::LaunchArgs;

/// Name under which weavectl accepts the old command line
const NAME: &str = "weave";

/// Counterpart of an old command
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Successor {
    /// These words of weavectl
    Words(&'static [&'static str]),
    /// The command has no effect, for this reason
    Needless(&'static str),
    /// Another program or command does it
    Elsewhere(&'static str),
}

use Successor::{Elsewhere, Needless, Words};

const KEEPS_RUNNING: &str = "weave-docker, which is proxy and plugin, waits for the next weaved; weavectl launch --no-docker stops it";

const NO_DOWNLOAD: &str = "there is nothing to download: weaved is one program";

/// Commands that weavectl does not have, or has in another form
const COMMANDS: &[(&str, Successor)] = &[
    ("launch-router", Words(&["launch", "--no-docker"])),
    ("launch-proxy", Words(&["launch"])),
    ("launch-plugin", Words(&["launch"])),
    ("stop-router", Words(&["stop"])),
    ("stop-proxy", Needless(KEEPS_RUNNING)),
    ("stop-plugin", Needless(KEEPS_RUNNING)),
    ("prime", Words(&["ipam", "prime"])),
    ("ps", Words(&["ps", "--weave-net"])),
    ("status", Words(&["status", "--weave-net"])),
    ("setup", Needless(NO_DOWNLOAD)),
    ("setup-cni", Words(&["cni", "install"])),
    (
        "start",
        Elsewhere("docker start CONTAINER starts it; it keeps its addresses on the network"),
    ),
    (
        "restart",
        Elsewhere("docker restart CONTAINER restarts it; it keeps its addresses on the network"),
    ),
    (
        "attach-bridge",
        Elsewhere("weavectl expose --expose-to docker lets containers of Docker's bridge reach the network"),
    ),
    ("docker-bridge-ip", Words(&["weave-net", "docker-bridge-ip"])),
    ("bridge-type", Words(&["weave-net", "bridge-type"])),
];

/// Counterpart of an old flag of `launch`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flag {
    /// This flag, with the same value
    Renamed(&'static str),
    /// This flag, whose value in seconds needs a unit
    Seconds(&'static str),
    /// This flag, whose address may be empty for none, or only a port
    Port(&'static str),
    /// Number of peers for the first allocation
    PeerCount,
    /// This flag, which includes the value
    Instead(&'static str),
    /// No effect, for a reason that the user should know unless it is empty
    Ignored(&'static str),
    /// The same for a flag with a value
    IgnoredWithValue(&'static str),
    /// weave-docker is a part of this name
    DockerPart,
    /// weavectl cannot do it; the text names the successor
    Refused(&'static str),
}

const NO_CLOUD: &str = "Weave Cloud has ended; give the addresses of peers";

const NO_KUBERNETES: &str = "Kubernetes has a manifest of its own";

const ONE_DRIVER: &str = "the network driver weave needs neither a cluster store nor Docker's swarm mode";

const ONE_DOCKER_AGENT: &str =
    "weave-docker is both the proxy and the network driver; weavectl launch --no-docker starts neither";

/// Flags of `launch` that weavectl does not have, or has in another form
const FLAGS: &[(&str, Flag)] = &[
    ("api", Flag::Renamed("docker")),
    ("connlimit", Flag::Renamed("conn-limit")),
    ("docker-api", Flag::Renamed("docker")),
    ("iprange", Flag::Renamed("ipalloc-range")),
    ("ipsubnet", Flag::Renamed("ipalloc-default-subnet")),
    ("metrics-addr", Flag::Port("metrics-address")),
    ("plugin-socket", Flag::Renamed("docker-plugin")),
    ("weave-bridge", Flag::Renamed("datapath")),
    ("dns-ttl", Flag::Seconds("dns-ttl")),
    ("init-peer-count", Flag::PeerCount),
    ("initpeercount", Flag::PeerCount),
    ("debug", Flag::Instead("--log-level=debug")),
    ("nodiscovery", Flag::Instead("--no-discovery")),
    ("plugin", Flag::DockerPart),
    ("proxy", Flag::DockerPart),
    ("expect-npc", Flag::Ignored(NO_KUBERNETES)),
    ("no-masq-local", Flag::Ignored(NO_KUBERNETES)),
    ("plugin-v2", Flag::Ignored(ONE_DRIVER)),
    ("plugin-v2-multicast", Flag::Ignored(ONE_DRIVER)),
    ("no-bridged-fastdp", Flag::Ignored("")),
    ("no-detect-tls", Flag::Ignored("")),
    ("pkt-debug", Flag::Ignored("")),
    ("pktdebug", Flag::Ignored("")),
    ("with-dns", Flag::Ignored("")),
    ("advertise-address", Flag::IgnoredWithValue(NO_CLOUD)),
    ("peer-discovery-url", Flag::IgnoredWithValue(NO_CLOUD)),
    ("token", Flag::IgnoredWithValue(NO_CLOUD)),
    ("http-addr", Flag::Port("http-addr")),
    ("httpaddr", Flag::Port("http-addr")),
    ("status-addr", Flag::Port("status-addr")),
    (
        "db-prefix",
        Flag::IgnoredWithValue("--state-dir selects the directory of the state"),
    ),
    (
        "docker-bridge",
        Flag::IgnoredWithValue("use --dns-listen-address for another bridge than docker0"),
    ),
    ("plugin-mesh-socket", Flag::IgnoredWithValue(ONE_DRIVER)),
    ("bufsz", Flag::IgnoredWithValue("")),
    ("dns-fallback-timeout", Flag::IgnoredWithValue("")),
    ("host-root", Flag::IgnoredWithValue("")),
    ("min-protocol-version", Flag::IgnoredWithValue("")),
    ("proc-path", Flag::IgnoredWithValue("")),
    ("profile", Flag::IgnoredWithValue("")),
    (
        "awsvpc",
        Flag::Refused("weaved does not program the route tables of AWS; its tunnels work there as elsewhere"),
    ),
    (
        "print-peer-name",
        Flag::Refused("weavectl status shows the name of this peer"),
    ),
    ("version", Flag::Refused("weavectl version prints it")),
];

/// An old command line in terms of weavectl
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Translated {
    /// Words for weavectl, and notices about flags without effect
    Line(Vec<OsString>, Vec<String>),
    /// Nothing is to be done, for this reason
    Done(String),
    /// Nothing can be done; the text names the successor
    Refused(String),
}

/// Translates the command line if the program was called as `weave`; returns other command lines unchanged
pub(crate) fn translate(line: Vec<OsString>) -> Translated {
    if !line.first().is_some_and(is_old) {
        return Translated::Line(line, Vec::new());
    }
    let texts: Option<Vec<String>> = line.iter().map(|word| word.to_str().map(str::to_owned)).collect();
    match texts.map(words) {
        None => Translated::Line(line, Vec::new()),
        Some(Err(done)) => done,
        Some(Ok((words, notices))) => {
            Translated::Line(words.into_iter().map(OsString::from).collect(), notices)
        }
    }
}

/// Returns true if this program was called as `weave`
pub(crate) fn is_called() -> bool {
    std::env::args_os().next().as_ref().is_some_and(is_old)
}

/// Returns true if the old command line asks for this host, whatever Docker the environment names
pub(crate) fn is_local() -> bool {
    std::env::args_os().nth(1).is_some_and(|word| word == "--local")
}

fn is_old(program: &OsString) -> bool {
    Path::new(program).file_name() == Some(NAME.as_ref())
}

/// Returns the words for weavectl and notices, or the reason why there are none
fn words(line: Vec<String>) -> Result<(Vec<String>, Vec<String>), Translated> {
    let mut line = line.into_iter().peekable();
    let mut new: Vec<String> = line.next().into_iter().collect();
    line.next_if(|word| word == "--local");
    let Some(command) = line.next() else {
        return Ok((new, Vec::new()));
    };
    match find(COMMANDS, &command) {
        Some(Words(words)) => new.extend(words.iter().map(|&word| word.to_owned())),
        Some(Needless(reason)) => return Err(Translated::Done(reason.to_owned())),
        Some(Elsewhere(text)) => {
            return Err(refused(&format!("weave {command}"), text));
        }
        None => new.push(command),
    }
    let line: Vec<String> = line.collect();
    let mut notices = Vec::new();
    match new.get(1).map(String::as_str).unwrap_or_default() {
        "launch" => new.extend(launch(line, &mut notices)?),
        "run" => new.extend(detached(line)),
        "expose" => new.extend(expose(line)),
        "report" if line.first().is_some_and(|word| word == "-f") => {
            new.splice(1.., ["weave-net", "template"].map(str::to_owned));
            new.extend(line.into_iter().skip(1));
        }
        // Scripts pass the arguments of their docker run.
        "dns-args" => {}
        _other => new.extend(line),
    }
    Ok((new, notices))
}

fn refused(what: &str, successor: &str) -> Translated {
    Translated::Refused(format!("{what} does not exist: {successor}"))
}

/// Returns the counterpart of an old command, for a message
pub(crate) fn successor(command: &str) -> Option<String> {
    Some(match find(COMMANDS, command)? {
        Words(["weave-net", ..]) => format!("use weave {command}"),
        Words(words) => format!("use weavectl {}", words.join(" ")),
        Needless(text) | Elsewhere(text) => text.to_owned(),
    })
}

fn find<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    let found = table.iter().find(|(old, _new)| *old == name);
    found.map(|(_old, new)| *new)
}

/// Translates the flags of `launch`; long ones may have a single dash
fn launch(line: Vec<String>, notices: &mut Vec<String>) -> Result<Vec<String>, Translated> {
    let mut new = Vec::new();
    let mut disabled = Vec::new();
    let mut line = line.into_iter();
    while let Some(word) = line.next() {
        let name = word.trim_start_matches('-');
        if name.len() == word.len() || name.len() < 2 {
            new.push(word);
            continue;
        }
        let (name, value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (name, None),
        };
        let mut notice = |reason: &str| {
            if !reason.is_empty() {
                notices.push(format!("--{name} has no effect: {reason}"));
            }
        };
        let takes_value = takes_value(name);
        let switch = value.as_deref().filter(|_| takes_value == Some(false));
        let is_off = switch == Some("false");
        let mut value_or_next = || value.clone().or_else(|| line.next()).unwrap_or_default();
        match find(FLAGS, name) {
            Some(Flag::Renamed(to)) => new.push(format!("--{to}={}", value_or_next())),
            Some(Flag::Seconds(to)) => new.push(format!("--{to}={}s", value_or_next())),
            Some(Flag::Port(to)) => new.push(match value_or_next() {
                address if address.is_empty() => format!("--default={to}"),
                port if port.starts_with(':') => format!("--{to}=0.0.0.0{port}"),
                address => format!("--{to}={address}"),
            }),
            Some(Flag::PeerCount) => new.push(format!("--ipalloc-init=consensus={}", value_or_next())),
            Some(Flag::IgnoredWithValue(reason)) => {
                value_or_next();
                notice(reason);
            }
            Some(Flag::DockerPart) if is_off => disabled.push(name.to_owned()),
            Some(Flag::DockerPart) => {}
            Some(_) | None if is_off => {}
            Some(Flag::Instead(flag)) => new.push(flag.to_owned()),
            Some(Flag::Ignored(reason)) => notice(reason),
            Some(Flag::Refused(text)) => return Err(refused(&format!("weave launch --{name}"), text)),
            None if switch == Some("true") => new.push(format!("--{name}")),
            None => {
                new.push(format!("--{}", word.trim_start_matches('-')));
                if takes_value == Some(true) && value.is_none() {
                    new.extend(line.next());
                }
            }
        }
    }
    match disabled.as_slice() {
        [] => {}
        [part] => notices.push(format!("--{part}=false has no effect: {ONE_DOCKER_AGENT}")),
        _both => new.push("--no-docker".to_owned()),
    }
    Ok(new)
}

/// Returns whether a flag of `launch` takes a value; switches accept `=true` and `=false` in Weave Net
fn takes_value(name: &str) -> Option<bool> {
    if let Some(flag) = find(FLAGS, name) {
        return Some(match flag {
            Flag::Renamed(_)
            | Flag::Seconds(_)
            | Flag::Port(_)
            | Flag::PeerCount
            | Flag::IgnoredWithValue(_) => true,
            Flag::Instead(_) | Flag::Ignored(_) | Flag::DockerPart | Flag::Refused(_) => false,
        });
    }
    let command = LaunchArgs::augment_args(clap::Command::new("launch"));
    let mut flags = command.get_arguments();
    let flag = flags.find(|flag| flag.get_long() == Some(name))?;
    Some(!matches!(flag.get_action(), ArgAction::SetTrue))
}

/// Permits access from other hosts, which the script always did
fn expose(mut line: Vec<String>) -> Vec<String> {
    if !line.iter().any(|word| word.starts_with("--expose-to")) {
        line.insert(0, "--expose-to=underlay".to_owned());
    }
    line
}

/// Adds `-d` after the addresses: the script always ran containers in the background
fn detached(line: Vec<String>) -> Vec<String> {
    let is_address = |word: &String| word.parse::<api::AddressSpec>().is_ok();
    let line: Vec<String> = line.into_iter().filter(|word| word != "--with-dns").collect();
    let addresses = line.iter().take_while(|word| is_address(word)).count();
    let mut new = line;
    new.insert(addresses, "--detach".to_owned());
    new
}

#[cfg(test)]
mod tests;
