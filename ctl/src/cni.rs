//! `cni install` and `cni uninstall`: the files by which containerd and podman find weave-cni.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::print;
use crate::process::{find_program, output};

/// Names of the plugin for CNI
const NAMES: [&str; 3] = ["weave-cni", "weave-net", "weave-ipam"];

/// Plugin that containerd needs beside ours, and that weave-cni replaces where it is missing
const LOOPBACK: &str = "loopback";

/// The same file as Weave Net's: runtimes take the first one
const CONFIGURATION: &str = "10-weave.conflist";

/// The plugin for netavark, which is named after its driver
const DRIVER: &str = "/usr/local/libexec/netavark/weave";

/// Plugins that follow ours if they are installed, and their capabilities
const CHAINED: [(&str, &str); 2] = [("portmap", "portMappings"), ("bandwidth", "bandwidth")];

#[derive(Debug, Subcommand)]
pub(crate) enum CniCommand {
    /// Set up containerd, other runtimes with CNI, and podman
    #[command(after_help = crate::examples::CNI)]
    Install {
        #[command(flatten)]
        places: Places,
        /// Copy the plugin instead of linking to it, as from a container
        #[arg(long)]
        copy: bool,
    },
    /// Remove what install has made; containers stay attached
    #[command(after_help = crate::examples::CNI_UNINSTALL)]
    Uninstall(Places),
}

#[derive(Debug, Args)]
pub(crate) struct Places {
    /// Directory of the runtime's CNI plugins
    #[arg(long, value_name = "DIRECTORY", default_value = "/opt/cni/bin")]
    bin_dir: PathBuf,
    /// Directory of its network configurations
    #[arg(long, value_name = "DIRECTORY", default_value = "/etc/cni/net.d")]
    conf_dir: PathBuf,
}

pub(crate) fn run(command: &CniCommand, socket: &Path) -> Result<()> {
    match command {
        CniCommand::Install { places, copy } => install(places, *copy, socket),
        CniCommand::Uninstall(places) => uninstall(places),
    }
}

fn install(places: &Places, copy: bool, socket: &Path) -> Result<()> {
    let plugin =
        find_program(NAMES[0])?.context("weave-cni is neither beside weavectl nor in PATH; install it")?;
    let socket = std::path::absolute(socket)?;
    let socket = Some(&socket).filter(|socket| *socket != Path::new(api::DEFAULT_SOCKET));
    let installed = places.bin_dir.join(NAMES[0]);
    if copy {
        replace(&installed, |new| {
            fs::copy(&plugin, new).and_then(|_bytes| fs::File::open(new)?.sync_all())
        })?;
    } else if std::path::absolute(&installed)? != plugin {
        // A link follows the upgrades of the package.
        replace(&installed, |new| symlink(&plugin, new))?;
    }
    let loopback = Some(&LOOPBACK).filter(|name| fs::symlink_metadata(places.bin_dir.join(name)).is_err());
    for name in NAMES[1..].iter().chain(loopback) {
        replace(&places.bin_dir.join(name), |new| symlink(NAMES[0], new))?;
    }
    // Last, because a runtime takes it to mean that the network is ready.
    let file = places.conf_dir.join(CONFIGURATION);
    let text = format!("{:#}\n", configuration(&places.bin_dir, socket));
    replace(&file, |new| fs::write(new, &text))?;
    print::text(&format_args!("CNI network weave: {}\n", file.display()))?;
    if let Some(first) = precedent(&places.conf_dir) {
        print::warning(&format!(
            "containerd uses {}, which comes first; remove it",
            first.display()
        ));
    }
    if find_program("podman")?.is_some() {
        replace(Path::new(DRIVER), |new| symlink(&plugin, new))?;
        let option = socket.map(|socket| format!("--opt=socket={}", socket.display()));
        let mut line = vec!["network", "create", "--driver=weave", "weave"];
        line.extend(option.as_deref());
        // podman 4 may have found the CNI network.
        if !has_podman_network() {
            output("podman", &line)
                .map_err(|error| anyhow!("podman cannot create the network weave: {error}"))?;
        }
        print::text("podman network weave\n")?;
    }
    Ok(())
}

fn uninstall(places: &Places) -> Result<()> {
    remove(&places.conf_dir.join(CONFIGURATION))?;
    if Path::new(DRIVER).is_symlink() {
        if has_podman_network() {
            let removed = output("podman", &["network", "rm", "weave"]);
            removed.map_err(|error| anyhow!("podman cannot remove the network weave: {error}"))?;
        }
        remove(Path::new(DRIVER))?;
    }
    let loopback = places.bin_dir.join(LOOPBACK);
    if fs::read_link(&loopback).is_ok_and(|target| target == Path::new(NAMES[0])) {
        remove(&loopback)?;
    }
    let packaged = find_program(NAMES[0])?;
    let files = NAMES.map(|name| places.bin_dir.join(name));
    let is_installed = |file: &&PathBuf| std::path::absolute(file).ok() != packaged;
    files
        .iter()
        .filter(is_installed)
        .try_for_each(|file| remove(file))
}

fn has_podman_network() -> bool {
    output("podman", &["network", "exists", "weave"]).is_ok()
}

/// Returns the list of plugins, for the versions of CNI that all of them have
fn configuration(bin_dir: &Path, socket: Option<&PathBuf>) -> Value {
    let mut versions = vec!["0.3.1", "0.4.0", "1.0.0", "1.1.0"];
    let mut plugins =
        vec![json!({"type": NAMES[0], "capabilities": {"ips": true, "mac": true, "aliases": true}})];
    if let Some(socket) = socket {
        plugins[0]["socket"] = socket.to_string_lossy().into();
    }
    for (name, capability) in CHAINED {
        let theirs = versions_of(&bin_dir.join(name));
        let is_common = |version: &&str| theirs.iter().any(|theirs| theirs == version);
        if !versions.iter().any(is_common) {
            let place = bin_dir.display();
            print::notice(&format!(
                "{place} has no plugin {name}; to use it, install it there, and repeat this command"
            ));
            continue;
        }
        versions.retain(is_common);
        plugins.push(json!({"type": name, "capabilities": {capability: true}}));
    }
    // Runtimes from before 1.1.0 read only this field.
    let version = versions.iter().rfind(|version| **version != "1.1.0");
    json!({"cniVersion": version, "cniVersions": versions, "name": "weave", "plugins": plugins})
}

fn versions_of(plugin: &Path) -> Vec<Value> {
    let output = Command::new(plugin)
        .env("CNI_COMMAND", "VERSION")
        .stdin(Stdio::null())
        .output();
    let reply = output
        .ok()
        .and_then(|output| serde_json::from_slice::<Value>(&output.stdout).ok());
    reply
        .and_then(|reply| reply["supportedVersions"].as_array().cloned())
        .unwrap_or_default()
}

/// Returns a configuration that a runtime prefers to ours
fn precedent(conf_dir: &Path) -> Option<PathBuf> {
    let files = fs::read_dir(conf_dir).ok()?.flatten().map(|entry| entry.path());
    let is_configuration = |file: &PathBuf| {
        file.extension()
            .is_some_and(|it| it == "conf" || it == "conflist" || it == "json")
    };
    files
        .filter(is_configuration)
        .min()
        .filter(|first| !first.ends_with(CONFIGURATION))
}

/// Replaces a file in one step; `make` creates it under another name
fn replace(path: &Path, make: impl FnOnce(&Path) -> io::Result<()>) -> Result<()> {
    let new = path.with_extension("new");
    remove(&new)?;
    let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
    let replaced = directory
        .and_then(|()| make(&new))
        .and_then(|()| fs::rename(&new, path));
    replaced.with_context(|| format!("cannot write {}", path.display()))
}

fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", path.display())),
    }
}
