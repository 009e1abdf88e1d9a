//! Releases meet a host with every feature in use: their clients read it, and it goes back to their weaved.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::judge::conversation::{Conversation, Way};
use lab::judge::ping::Ping;
use lab::requirement::{Kernel, Skip};
use lab::topology::{Host, Lab};
use lab::wait::PATIENCE;
use lab::weave::Version;
use model::PathKind;
use releases::{ROLLING, Release, V0_2_0, V0_3_0, V0_4_0, V0_5_0};

use super::features::{Features, POD, cni_fields};
use crate::cni::{Runtime, address_of};
use crate::scenario::{LIMIT, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade-every-feature",
    "released clients read a host with every feature in use, and it goes back to each release since 0.2.0",
    act,
)
.on(Kernel::Any)
.within(LIMIT.saturating_mul(2));

const PAGE: &str = "docs/older-releases.md";

const COMMANDS: [&str; 9] = [
    "status",
    "status connections",
    "status peers",
    "status targets",
    "status ipam",
    "status dns",
    "ps",
    "report",
    "flows dump",
];

/// Commands of a released client that fail on values of a later release
#[derive(Debug, Clone, Copy)]
struct Exception {
    release: Release,
    commands: &'static [&'static str],
    /// The error names one of these
    values: &'static [&'static str],
}

/// Holds while the host is exposed to the scope of CNI
const PUBLISHED: Exception = Exception {
    release: V0_2_0,
    commands: &["status", "status peers", "report"],
    values: &["published"],
};

/// Holds on Open vSwitch with policies or `--kubernetes`
const ACTIONS: Exception = Exception {
    release: V0_2_0,
    commands: &["report", "flows dump"],
    values: &[
        "conntrack",
        "commit",
        "check_policy",
        "recirculate",
        "set_destination",
    ],
};

fn act(lab: &mut Lab) -> Result<()> {
    for &release in ROLLING {
        Version::Released(release).program("weavectl")?;
    }
    let mut features = Features::start(lab, Version::This)?;
    let host = &features.near.host.clone();
    let of_flows = Vec::from_iter(backend::is_openvswitch().then_some(ACTIONS));
    features.work()?;
    clients_read(host, &[&of_flows[..], &[PUBLISHED]].concat())?;

    for &release in ROLLING.iter().rev().filter(|release| release.is_since(V0_3_0)) {
        if !release.is_since(V0_5_0) {
            features.end_route()?;
        }
        back_to(lab, &features, release).with_context(|| format!("back to {}", release.version))?;
        host.restart_as(Version::This)?;
        features.work().context("upgraded again")?;
    }

    needs_the_step_of_hide(&features)?;
    follow(host, "weavectl hide")?;
    features.isolate(true)?;
    clients_read(host, &of_flows).context("after hide")?;
    back_to_0_2_0(&features).context("back to 0.2.0")
}

/// Checks that the commands of each release succeed, and that exactly the exceptions fail
fn clients_read(host: &Host, exceptions: &[Exception]) -> Result<()> {
    let mut faults = Vec::new();
    for &release in ROLLING {
        for command in COMMANDS {
            let words: Vec<&str> = command.split(' ').collect();
            let finished = host.weavectl_of(Version::Released(release), &words)?;
            let values: Vec<&str> = exceptions
                .iter()
                .filter(|exception| exception.release == release && exception.commands.contains(&command))
                .flat_map(|exception| exception.values.iter().copied())
                .collect();
            let is_expected = match finished.status.success() {
                true => values.is_empty() && !finished.stdout.is_empty(),
                false => values.iter().any(|value| finished.stderr.contains(value)),
            };
            if !is_expected {
                let version = release.version;
                faults.push(format!(
                    "{command} of {version}, with the exceptions {values:?}: {finished}"
                ));
            }
        }
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

fn back_to(lab: &mut Lab, features: &Features, release: Release) -> Result<()> {
    let host = &features.near.host;
    let version = Version::Released(release);
    if !release.is_since(V0_4_0) {
        host.restart_with(&["--default", "ipv6-prefix"])?;
    }
    host.restart_as(version)?;
    features.work()?;
    Runtime::of(host, version, POD)?.ok("CHECK", (&features.pod, "eth0"), &cni_fields())?;
    let new = lab.container(&format!("new-{}", release.version.replace('.', "-")))?;
    let result = Runtime::of(host, version, "")?.ok("ADD", (&new, "eth0"), &cni_fields())?;
    let address: Ipv4Addr = address_of(&result)?.parse()?;
    let client = features.far.container.namespace();
    // The container of the previous round had this address, and a release that has just started can announce it late.
    client.ip(&["neighbor", "flush", "to", &address.to_string()])?;
    Ping::to(address).run(client)?.all_answered()?;
    Runtime::of(host, version, "")?.ok("DEL", (&new, "eth0"), &cni_fields())?;
    Ok(())
}

/// Checks that the weaved of 0.2.0 refuses the state of a host that is still exposed
fn needs_the_step_of_hide(features: &Features) -> Result<()> {
    let host = &features.near.host;
    host.stop()?;
    let launch = features.oldest_options().version(Version::Released(V0_2_0));
    let error = host.try_launch(&launch)?.refused()?;
    ensure!(error.contains("published"), "{error}");
    host.restart_as(Version::This)
}

/// Takes the documented steps that follow `hide`
fn back_to_0_2_0(features: &Features) -> Result<()> {
    let Features { near, far, .. } = features;
    follow(&near.host, "weavectl restart --network-policy=off")?;
    follow(&near.host, "weavectl stop")?;
    let removal = match backend::is_openvswitch() {
        true => "ip link delete vxlan-6784",
        false => "ip xfrm policy deleteall proto udp dport 6784 dir in",
    };
    follow(&near.host, removal)?;
    let launch = features.oldest_options().version(Version::Released(V0_2_0));
    near.host.launch(&launch.peer(far.host.address()?))?;
    features.resolves()?;
    features.isolate(false)?;
    if let Some(reason) = super::lacks_fastdp(Version::Released(V0_2_0))? {
        return Err(Skip(format!("all but the last check of the path has passed; {reason}")).into());
    }
    // On a bridge, 0.2.0 uses the sleeve to a neighbor for which it relays, and the random names choose the relays.
    for address in &features.addresses {
        if *address != far.host.address()? {
            far.host.ctl(&["connect", &address.to_string()])?;
        }
    }
    far.host.wait_path(&near.host, PathKind::Fastdp, PATIENCE)?;
    Conversation::start(far, near)?
        .wait_way(Way::Kernel, PATIENCE)
        .map(drop)
}

/// Runs a command of the manual
fn follow(host: &Host, command: &str) -> Result<()> {
    ensure!(
        pages::read(PAGE)?.text.contains(&format!("`{command}`")),
        "older-releases.md lacks {command}"
    );
    let socket = host.socket().display().to_string();
    host.sh(&format!("WEAVE_SOCKET={socket} {command}")).map(drop)
}
