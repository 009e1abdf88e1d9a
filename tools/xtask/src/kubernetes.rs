//! Kubernetes for the lab: pinned packages of conda-forge, and the newest containerd and CNI plugins of Debian.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::apt::{Apt, Archive};
use crate::build::Workspace;
use crate::command::{output, run_quietly};
use crate::setup::{Needed, setup_only};

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "kubernetes";
const CHANNEL: &str = "https://conda.anaconda.org/conda-forge/linux-64";

const NEEDED: &[Needed] = &[
    ("curl", "curl", "downloads Kubernetes"),
    ("unzip", "unzip", "unpacks it"),
    ("zstd", "zstd", "unpacks it"),
    ("bzip2", "bzip2", "unpacks it"),
    ("containerd", "containerd", "runs pods"),
    ("runc", "runc", "runs their containers"),
    ("busybox", "busybox-static", "image of these containers"),
    ("iptables-legacy", "iptables", "writes the rules of kube-proxy"),
    ("ipset", "ipset", "does that in the mode ipvs"),
    ("conntrack", "conntrack", "lists the connections of a node"),
    ("openssl", "openssl", "creates the keys of a cluster"),
    ("strip", "binutils", "makes the image of weave-kube smaller"),
];

/// Files and their SHA-256
const PACKAGES: [(&str, &str); 6] = [
    (
        "coredns-1.8.4-ha8f183a_0.tar.bz2",
        "c08a38880c25d4e5ac2be81f308530d3be55a25b7ee6cbeea67552a449273c7e",
    ),
    (
        "etcd-3.4.16-ha8f183a_0.tar.bz2",
        "0ecaf7feef2caa0eb0d9f7fb5054c40a54d269167020ec870f8697617361e8a4",
    ),
    (
        "kubernetes-client-1.34.3-h6950dcc_0.conda",
        "1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e",
    ),
    (
        "kubernetes-helm-4.2.0-h519d9b9_0.conda",
        "3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b",
    ),
    (
        "kubernetes-node-1.34.3-h6950dcc_0.conda",
        "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16",
    ),
    (
        "kubernetes-server-1.34.3-h6950dcc_0.conda",
        "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
    ),
];

/// Directories, and their packages of Debian. Runtimes call GC and STATUS only if all plugins are of 1.6 or later.
const OF_DEBIAN: [(&str, &str); 2] = [
    ("containerd", "containerd"),
    ("plugins", "containernetworking-plugins"),
];

/// Unpacks the package `$0` of either format into the current directory
const UNPACK: &str = "case $0 in
    *.conda) unzip -p \"$0\" 'pkg-*.tar.zst' | tar --extract --zstd ;;
    *) tar --extract --file \"$0\" ;;
esac";

/// Downloads what is missing; scenarios with a cluster are skipped on other processors
pub(crate) fn download() -> Result<()> {
    if std::env::consts::ARCH != "x86_64" {
        return Ok(());
    }
    setup_only(NEEDED)?;
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    for (name, hash) in PACKAGES {
        let done = directory.join(format!("{name}.unpacked"));
        if !done.exists() {
            println!("downloading {name}");
            fetch(&directory, name, hash).with_context(|| format!("cannot get {CHANNEL}/{name}"))?;
            fs::write(done, "")?;
        }
    }
    let mut missing = OF_DEBIAN.to_vec();
    missing.retain(|(name, _package)| !directory.join(name).exists());
    if missing.is_empty() {
        return Ok(());
    }
    let apt = Apt::open(&directory, Archive::Debian, &["sid"])?;
    for (name, package) in missing {
        let unpacked = apt.path(name);
        apt.unpack(&[package.to_owned()], &unpacked)?;
        fs::rename(unpacked, directory.join(name)).context("cannot rename the unpacked package")?;
    }
    Ok(())
}

fn fetch(directory: &Path, name: &str, hash: &str) -> Result<()> {
    let file = directory.join(name);
    let mut curl = Command::new("curl");
    curl.args([
        "--fail",
        "--silent",
        "--show-error",
        "--location",
        "--retry",
        "3",
        "--output",
    ]);
    run_quietly(curl.arg(&file).arg(format!("{CHANNEL}/{name}")))?;
    let sum = output(Command::new("sha256sum").arg(&file))?;
    ensure!(sum.starts_with(hash), "its SHA-256 is not {hash}");
    run_quietly(
        Command::new("sh")
            .args(["-e", "-c", UNPACK, name])
            .current_dir(directory),
    )?;
    Ok(fs::remove_file(file)?)
}
