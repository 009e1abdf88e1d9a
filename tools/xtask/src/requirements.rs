//! The downloads and builds that scenarios need, by their names.
//!
//! A scenario that lacks one is skipped, which fails the run, so a name that is missing here cannot go unnoticed.

use anyhow::Result;

use crate::guest::{KernelOf, UserMode};
use crate::release::Release;
use crate::setup::{Needed, setup_only};
use crate::suite::Suite;
use crate::{cni_callers, kubernetes, newest, nft_versions, package, previous, python, systems};

const CHROMIUM: Needed = ("chromium", "chromium", "opens the dashboard");
const REDIS: Needed = ("redis-server", "redis-server", "moves with its address");

/// A real web server and its load
const NEEDED_FOR_HTTP: &[Needed] = &[("nginx", "nginx", "serves HTTP"), ("wrk", "wrk", "calls it")];

/// The scenarios about upgrades that need only weaved and weavectl of the last release
const UPGRADES_FROM_LATEST: [&str; 1] = ["upgrade-of-flows"];

/// The ones that need only weaved and weavectl of 0.4.0
const UPGRADES_FROM_0_4_0: [&str; 4] = [
    "upgrade-undone-with-routes",
    "upgrade-of-stages",
    "upgrade-steering",
    "upgrade-policy-labels",
];

/// Provides the downloads of the quick tests, which need no build of the lab to be known
pub(crate) fn download_for_quick_tests() -> Result<()> {
    newest::docker(Suite::Stable)?;
    UserMode::Debian.provide_if_needed()
}

/// Provides the downloads of the gate, which need no build of the lab to be known
pub(crate) fn download_for_gate() -> Result<()> {
    newest::docker(Suite::Stable)?;
    kubernetes::download(Suite::Stable)?;
    python::packages("schemathesis")
}

/// Provides what the scenarios with these whole names need, except for a guest
pub(crate) fn provide(names: &[String], suite: Suite) -> Result<()> {
    let has = |parts: &[&str]| {
        names
            .iter()
            .any(|name| parts.iter().any(|part| name.contains(part)))
    };
    // Compose comes with it, and also serves the installed Docker.
    newest::docker(suite)?;
    let needs_one_daemon =
        |name: &str| UPGRADES_FROM_LATEST.contains(&name) || UPGRADES_FROM_0_4_0.contains(&name);
    let has_other_upgrade = names
        .iter()
        .any(|name| name.contains("upgrade") && !needs_one_daemon(name));
    if has_other_upgrade || has(&["address-cures-of-a-split"]) {
        previous::programs(releases::ALL)?;
    } else {
        if has(&["kubernetes-ipv6-prefix"]) {
            previous::programs(&[releases::V0_4_0])?;
        } else if has(&UPGRADES_FROM_0_4_0) {
            previous::daemon(releases::V0_4_0)?;
        }
        if has(&UPGRADES_FROM_LATEST) {
            previous::daemon(releases::LATEST)?;
        }
    }
    if has(&["package", "docker-image"]) {
        package::package(&[])?;
        systems::systems(&[Release::Bookworm, Release::Trixie])?;
    }
    if has(&["ubuntu"]) {
        systems::systems(&[Release::Noble])?;
    }
    if has(&["package-rollback"]) {
        previous::debian_package(releases::LATEST)?;
    }
    if has(&["package-before-steering"]) {
        previous::debian_package(releases::V0_4_0)?;
    }
    if has(&["beside-firewalld", "beside-ufw", "beside-managers"]) {
        systems::managers()?;
    }
    if has(&["kubernetes", "inputs"]) {
        kubernetes::download(suite)?;
    }
    if has(&[
        "cni-callers",
        "podman",
        "docker-domains",
        "docker-ways",
        "kubernetes-gc",
    ]) {
        cni_callers::download()?;
    }
    if has(&["docker-reserved-redis"]) {
        setup_only(&[REDIS])?;
    }
    if has(&["kubernetes-pools", "docker-egress-nginx"]) {
        setup_only(NEEDED_FOR_HTTP)?;
    }
    if has(&["kubernetes-stock-kernel"]) {
        KernelOf::Bookworm.fetch()?;
    }
    if has(&["nft-versions"]) {
        nft_versions::download()?;
    }
    if has(&["api-description"]) {
        python::packages("schemathesis")?;
    }
    if has(&["dashboard"]) {
        setup_only(&[CHROMIUM])?;
        python::packages("playwright")?;
    }
    if has(&["docker-py"]) {
        python::docker_py()?;
    }
    Ok(())
}
