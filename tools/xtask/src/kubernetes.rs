//! Kubernetes for the lab: pinned packages of conda-forge, and the containerd and the CNI plugins of a suite.

use anyhow::Result;

use crate::build::Workspace;
use crate::conda;
use crate::setup::{Needed, setup_only};
use crate::suite::Suite;

/// Directory beside cargo's output, used by the lab
const DIRECTORY: &str = "kubernetes";
const NEEDED: &[Needed] = &[
    ("containerd", "containerd", "runs pods"),
    ("runc", "runc", "runs their containers"),
    ("busybox", "busybox-static", "image of these containers"),
    ("iptables-legacy", "iptables", "writes the rules of kube-proxy"),
    ("ipset", "ipset", "does that in the mode ipvs"),
    ("conntrack", "conntrack", "lists the connections of a node"),
    ("openssl", "openssl", "creates the keys of a cluster"),
    ("strip", "binutils", "makes the image of weave-kube smaller"),
];

const PACKAGES: [conda::Package; 6] = [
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
    conda::HELM,
    (
        "kubernetes-node-1.34.3-h6950dcc_0.conda",
        "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16",
    ),
    (
        "kubernetes-server-1.34.3-h6950dcc_0.conda",
        "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
    ),
];

/// Downloads what is missing; scenarios with a cluster are skipped on other processors
pub(crate) fn download(suite: Suite) -> Result<()> {
    if std::env::consts::ARCH != "x86_64" {
        return Ok(());
    }
    setup_only(NEEDED)?;
    let directory = Workspace::find()?.directory(DIRECTORY)?;
    conda::provide(&directory, &PACKAGES)?;
    suite.provide(
        &["containerd", "containernetworking-plugins"],
        &directory,
        &["containerd", "plugins"],
    )
}
