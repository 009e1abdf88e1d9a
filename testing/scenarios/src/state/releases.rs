//! States that the releases stored open whole.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use api::routes;
use lab::command::run_here;
use lab::judge::ping::Ping;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Lab};
use lab::wait::{Look, wait_for};
use serde_json::Value;

use super::{SOON, call, lasting, launch_on};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "state-of-releases",
    "two hosts of each release keep their names, ranges, containers, targets and exposed addresses",
    act,
);

struct Release {
    version: &'static str,
    /// See `fixtures/README.md`
    archive: &'static [u8],
    /// The copy that the migration keeps
    copy: Option<&'static str>,
    /// An exposed host admitted every source
    is_open: bool,
}

const RELEASES: [Release; 2] = [
    Release {
        version: "0.1.0",
        archive: include_bytes!("fixtures/0.1.0.tar.gz"),
        copy: Some("weaved.redb.format-1"),
        is_open: true,
    },
    Release {
        version: "0.2.0",
        archive: include_bytes!("fixtures/0.2.0.tar.gz"),
        copy: None,
        is_open: false,
    },
];

/// Address of the first host's container
const C1: Ipv4Addr = Ipv4Addr::new(10, 40, 0, 1);

fn act(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let [site1, site2] = &sites;
    site1.host.namespace().sysctl("ipv4/ip_forward", "1")?;
    site2.host.route(C1, &site1.host)?;
    for release in &RELEASES {
        upgrade(lab, &sites, release).with_context(|| format!("the state of {}", release.version))?;
    }
    Ok(())
}

fn upgrade(lab: &Lab, sites: &[Site; 2], release: &Release) -> Result<()> {
    let archive = lab.files().join("fixture.tar.gz");
    fs::write(&archive, release.archive)?;
    // Each directory of the archive is that of a host.
    run_here(&[
        "tar",
        "-xzf",
        &archive.to_string_lossy(),
        "-C",
        &lab.files().to_string_lossy(),
    ])?
    .ok()?;
    let [site1, site2] = sites;
    let file = fs::read(site1.host.state_dir().join("weaved.redb"))?;
    let expected = [prepare(site1, 1)?, prepare(site2, 2)?];
    // The second start reads the state that the first one wrote.
    for is_first in [true, false] {
        launch(site1, 1)?;
        launch(site2, 2)?;
        for (site, expected) in sites.iter().zip(&expected) {
            wait_for(&format!("{} has {expected}", site.host), SOON, || {
                let found = lasting(&call(&site.host, routes::REPORT.path, None)?);
                ensure!(found == *expected, "{found}");
                Ok(Look::Done(()))
            })?;
        }
        if is_first {
            for site in sites {
                site.host.stop()?;
            }
        }
    }
    if let Some(copy) = release.copy {
        ensure!(
            fs::read(site1.host.state_dir().join(copy))? == file,
            "{copy} differs"
        );
    }
    site2
        .host
        .wait_path(&site1.host, lab::weave::usual_path(), SOON)?;
    Ping::to(C1).run(site2.container.namespace())?.all_answered()?;
    let from_outside = Ping::to(C1).count(1).run(site2.host.namespace())?;
    ensure!(
        (from_outside.lost() == 0) == release.is_open,
        "from outside: {from_outside:?}"
    );
    // The first host donates an address from a piece that it wrote before the upgrade.
    site2.host.ctl(&["expose", "--force", "10.40.0.99/16"])?;

    for site in sites {
        site.host.kill_weaved()?;
        let state = site.host.state_dir();
        site.host
            .ctl(&["reset", "--force", "--state-dir", &state.to_string_lossy()])?;
        ensure!(!state.exists(), "a reset leaves {}", state.display());
    }
    Ok(())
}

/// Gives a host the container and the underlay address that it had; returns its lasting state by the release's report
fn prepare(site: &Site, number: u8) -> Result<Value> {
    let report: Value = serde_json::from_slice(&fs::read(site.host.files().join("report.json"))?)?;
    let (host, container) = (site.host.namespace(), site.container.namespace());
    let device = &site.host.legs()[0].device;
    host.ip(&[
        "address",
        "replace",
        &format!("192.0.2.{number}/24"),
        "dev",
        device,
    ])?;
    let id = format!("c{number}");
    let end = link::host_end(&id.parse()?, &"ethwe".parse()?).to_string();
    host.ip(&[
        "link",
        "add",
        &end,
        "up",
        "type",
        "veth",
        "peer",
        "ethwe",
        "netns",
        container.name(),
    ])?;
    container.ip(&["link", "set", "ethwe", "up"])?;
    let mut containers = report["containers"].as_array().into_iter().flatten();
    let found = containers.find(|one| one["container"] == *id);
    let addresses = found.and_then(|one| one["addresses"].as_array());
    for address in addresses
        .context("no container")?
        .iter()
        .filter_map(Value::as_str)
    {
        container.ip(&["address", "add", address, "dev", "ethwe"])?;
    }
    Ok(lasting(&report))
}

/// Launches weaved without a range or peers, on the machine of the fixture
fn launch(site: &Site, number: u8) -> Result<()> {
    let (netns, pid) = (format!("/run/netns/c{number}"), site.container.pid());
    let mounts =
        format!("mount -t tmpfs tmpfs /run/netns; touch {netns}; mount --bind /proc/{pid}/ns/net {netns}");
    launch_on(&site.host, &format!("{number:032}"), &mounts, "--resume")
}
