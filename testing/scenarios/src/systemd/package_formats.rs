//! The `.rpm` and the tarball: install, launch, upgrade, remove.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use lab::site::{Site, on_one_network, ping_all_pairs};
use lab::topology::{ETHERNET, Lab};

use super::machine::Machine;
use super::package::{built, installed};
use super::{Unit, is_attached};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "package-formats",
    "the .rpm and the tarball: install, launch, upgrade, remove",
    act,
);

/// System of both hosts; its `rpm` runs the scripts of the package, as on a distribution with RPM
const SYSTEM: &str = "trixie";

const LINK_A_DIRECTORY: &str = "mv /usr/share/zsh /opt/zsh && ln -s /opt/zsh /usr/share/zsh";
const SYSTEM_IS_INTACT: &str =
    "test -L /usr/share/zsh && setpriv --reuid=65534 --regid=65534 --clear-groups sh -c 'weavectl --version'";

/// A package format, and its commands
struct Format {
    /// Name of the host with it
    host: &'static str,
    /// End of the file's name
    end: &'static str,
    install: &'static str,
    upgrade: &'static str,
    remove: &'static str,
}

const FORMATS: [Format; 2] = [
    Format {
        host: "rpm",
        end: ".rpm",
        // The database of rpm does not know the packages of Debian that ours requires.
        install: "rpm --install --nodeps /mnt/weave.rpm",
        upgrade: "rpm --upgrade --force --nodeps /mnt/weave.rpm",
        remove: "rpm --erase weave",
    },
    Format {
        host: "tarball",
        end: ".tar.gz",
        // As a user with a strict umask unpacks it
        install: "umask 077; tar -C /mnt --no-same-permissions -xf /mnt/weave.tar.gz && /mnt/weave-*/install.sh",
        upgrade: "/mnt/weave-*/install.sh",
        remove: "! /mnt/weave-*/install.sh --remove && /mnt/weave-*/install.sh --uninstall",
    },
];

fn act(lab: &mut Lab) -> Result<()> {
    let system = installed(SYSTEM)?;
    let packages = FORMATS.map(|format| built(format.end));
    let sites = on_one_network(lab, FORMATS.map(|format| format.host), ETHERNET)?;
    let mut hosts = Vec::new();
    for ((site, format), package) in sites.iter().zip(&FORMATS).zip(packages) {
        let machine = Machine::boot_system(&site.host, &system)?;
        let file = format!("weave{}", format.end);
        fs::copy(package?, Machine::mnt(&site.host).join(file))?;
        hosts.push((site, format, machine));
    }
    let first = sites[0].host.address()?.to_string();
    for (_site, format, machine) in &hosts {
        for line in [
            LINK_A_DIRECTORY,
            format.install,
            SYSTEM_IS_INTACT,
            &format!("weavectl launch {first}"),
        ] {
            machine.sh(line).with_context(|| format.host)?;
        }
    }
    for (site, _format, machine) in &hosts {
        let container = site.container.namespace().name();
        machine.sh(&format!("weavectl attach {} {container}", site.cidr()))?;
    }
    ping_all_pairs(&sites)?;
    for (site, format, machine) in &hosts {
        upgrade_and_remove(site, format, machine).with_context(|| format.host)?;
    }
    Ok(())
}

fn upgrade_and_remove(site: &Site, format: &Format, machine: &Machine) -> Result<()> {
    let old = Unit::of(machine)?;
    machine.sh(format.upgrade)?;
    let new = Unit::of(machine)?;
    ensure!(
        new.is_running() && new.pid != old.pid,
        "after an upgrade: {new:?}"
    );
    is_attached(machine, site)?;
    machine.sh("weavectl cni install")?;
    machine.sh(format.remove)?;
    let left = "find /usr /opt /etc/cni /etc/systemd -name '*weave*' ! -path '*/weave-lab*'";
    let left = machine.sh(left)?;
    ensure!(left.is_empty(), "a removal left {left}");
    // The state stays for the next installation.
    machine.sh("test -e /var/lib/weave/weaved.redb")?;

    // Without systemd, a removal stops weaved too.
    machine.sh(format.install)?;
    machine.sh("mv /run/systemd/system /run/systemd/hidden && weavectl launch --no-docker")?;
    machine.sh(format.remove)?;
    let processes = site.host.namespace().processes()?;
    ensure!(
        processes.iter().all(|process| process.name != "weaved"),
        "weaved runs after its removal"
    );
    Ok(())
}
