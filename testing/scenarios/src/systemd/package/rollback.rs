//! The Debian package of the latest release: the upgrade from it, the way back, and a purge with either version.

use std::fs;

use anyhow::{Result, bail, ensure};
use lab::download::downloaded;
use lab::requirement::{Kernel, Skip};
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::MEETING;

use super::{Computer, Machine, Unit, boot, reach_each_other};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "package-rollback",
    "from the package of the latest release to this one and back, under traffic; a purge of either leaves nothing",
    act,
)
.on(Kernel::Any);

/// A package on the hosts
struct Package {
    file: &'static str,
    version: &'static str,
}

const RELEASED: Package = Package {
    file: "/mnt/latest.deb",
    version: releases::LATEST.version,
};
const CURRENT: Package = Package {
    file: "/mnt/weave.deb",
    version: env!("CARGO_PKG_VERSION"),
};

/// A line that the operator adds to `weave.conf`
const SETTING: &str = "WEAVE_CONN_LIMIT=77";

fn act(lab: &mut Lab) -> Result<()> {
    let released = downloaded("WEAVE_RELEASES", "releases").map(|directory| directory.join("latest.deb"));
    let Some(released) = released.filter(|file| file.exists()) else {
        return Err(Skip(
            "the package of the latest release is missing; cargo xtask test builds it".to_owned(),
        )
        .into());
    };
    let computers = boot(lab, ["bookworm", "trixie"])?;
    let [returning, staying] = &computers[..] else {
        bail!("two hosts are needed")
    };
    let before = [returning.prepare()?, staying.prepare()?];
    let target = returning.site.host.address()?.to_string();
    for computer in &computers {
        fs::copy(&released, Machine::mnt(&computer.site.host).join("latest.deb"))?;
        computer.apt(&["install", RELEASED.file])?;
        computer
            .machine
            .sh(&format!("echo {SETTING} >>/etc/weave/weave.conf"))?;
        computer.run(&["weavectl", "launch", &target])?;
    }
    for computer in &computers {
        computer.attach()?;
        computer.start_container()?;
        computer.run(&["weavectl", "expose"])?;
        computer.run(&["weavectl", "cni", "install"])?;
    }
    reach_each_other(&computers)?;

    for (computer, other, package) in [
        (returning, staying, CURRENT),
        (staying, returning, CURRENT),
        (returning, staying, RELEASED),
    ] {
        computer.upgrade(other, package.file)?;
        runs(computer, &package)?;
        reach_each_other(&computers)?;
    }

    for (computer, before) in computers.iter().zip(&before) {
        computer.run(&["docker", "rm", "--force", &computer.container()])?;
        computer.purge(before)?;
    }
    Ok(())
}

/// Checks that the running weaved is that of the package, and that the operator's files are kept
fn runs(computer: &Computer, package: &Package) -> Result<()> {
    let program = format!("/proc/{}/exe", Unit::of(&computer.machine)?.pid);
    let version = computer.run(&[&program, "--version"])?;
    ensure!(
        version.contains(package.version),
        "{} runs {version}",
        package.file
    );
    computer.run(&["grep", "--line-regexp", SETTING, "/etc/weave/weave.conf"])?;
    computer.run(&["test", "-x", "/opt/cni/bin/weave-cni"])?;
    wait_until("the status is ok", MEETING, || {
        Ok(computer.run(&["weavectl", "status", "--check"]).is_ok())
    })?;
    Ok(())
}
