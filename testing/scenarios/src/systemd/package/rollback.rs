//! The Debian package of a release: the upgrade from it, the way back, and a purge with either version.

use std::fs;

use anyhow::{Result, bail, ensure};
use lab::docker::IMAGE;
use lab::download::downloaded;
use lab::requirement::{Kernel, Skip};
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::MEETING;
use releases::Release;

use super::{Computer, Machine, Unit, boot, reach_each_other};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "package-rollback",
    "from the package of the latest release to this one and back, under traffic; a purge of either leaves nothing",
    |lab| act(lab, releases::LATEST),
)
.on(Kernel::Any);

pub(crate) const WITHOUT_STEERING: Scenario = Scenario::new(
    "package-before-steering",
    "the same with the package of 0.4.0, which cannot remove the table that steers ARP",
    |lab| act(lab, releases::V0_4_0),
)
.on(Kernel::Any);

/// A package on the hosts
struct Package {
    file: &'static str,
    version: &'static str,
}

const CURRENT: Package = Package {
    file: "/mnt/weave.deb",
    version: env!("CARGO_PKG_VERSION"),
};

/// A line that the operator adds to `weave.conf`
const SETTING: &str = "WEAVE_CONN_LIMIT=77";

fn act(lab: &mut Lab, Release { version, .. }: Release) -> Result<()> {
    let built =
        downloaded("WEAVE_RELEASES", "releases").map(|directory| directory.join(format!("{version}.deb")));
    let Some(built) = built.filter(|file| file.exists()) else {
        let reason = format!("the package of {version} is missing; cargo xtask test builds it");
        return Err(Skip(reason).into());
    };
    let released = Package {
        file: "/mnt/released.deb",
        version,
    };
    let computers = boot(lab, ["bookworm", "trixie"])?;
    let [returning, staying] = &computers[..] else {
        bail!("two hosts are needed")
    };
    let before = [returning.prepare()?, staying.prepare()?];
    let target = returning.site.host.address()?.to_string();
    for computer in &computers {
        fs::copy(&built, Machine::mnt(&computer.site.host).join("released.deb"))?;
        computer.apt(&["install", released.file])?;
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

    for (computer, other) in [(returning, staying), (staying, returning)] {
        computer.upgrade(other, CURRENT.file)?;
        runs(computer, &CURRENT)?;
        reach_each_other(&computers)?;
    }
    if version == releases::V0_5_0.version {
        // The package has to remove what that release refuses.
        returning
            .machine
            .sh("echo WEAVE_STEERING=requests >>/etc/weave/weave.conf")?;
        returning.run(&["weavectl", "restart", "--accelerator-nics=off"])?;
        reach_each_other(&computers)?;
    }
    go_back(returning, staying, &released)?;
    reach_each_other(&computers)?;

    for (computer, before) in computers.iter().zip(&before) {
        computer.run(&["docker", "rm", "--force", &computer.container()])?;
        computer.purge(before)?;
    }
    Ok(())
}

/// Installs the released package, which has to name the container that needs this version for its lookups
fn go_back(computer: &Computer, other: &Computer, released: &Package) -> Result<()> {
    let create = format!(
        "docker network create --driver=weave --internal shop && docker create --name=newer --network=shop {IMAGE} true"
    );
    computer.machine.sh(&create)?;
    let printed = computer.upgrade(other, released.file)?;
    ensure!(
        printed
            .lines()
            .any(|line| line.ends_with("create them again: newer")),
        "the way back does not name that container, and only that one: {printed}"
    );
    runs(computer, released)?;
    computer.machine.sh("docker rm newer && docker network rm shop")?;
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
