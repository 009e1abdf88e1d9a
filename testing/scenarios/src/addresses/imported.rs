//! A container of Weave Net gets the address that it had.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use lab::requirement::Kernel;
use lab::site::on_one_network;
use lab::topology::{Container, ETHERNET, Lab};
use lab::weave::{Launch, launch_mesh, usual_path};

use super::ping;
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "import-of-weave-net",
    "a container gets the addresses that the database of Weave Net has for it",
    act,
)
.on(Kernel::AnyInAll);

/// A database with the two containers [`IMPORTED`] and [`GONE`]
pub(crate) const DATABASE: &[u8] = include_bytes!("../../../../core/weave-net/tests/files/typical.db");
const IMPORTED: &str = "6b66866c3e47985162bb58d2b2aedb933e574a7742166fbd4bbfff3fe1f478fa";
const GONE: &str = "454e61a0dab0";
const ADDRESSES: [&str; 2] = ["10.32.0.3/12", "10.2.1.1/24"];

fn act(lab: &mut Lab) -> Result<()> {
    let [site1, site2] = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let container = with_long_name(lab, &site1.container)?;
    let database = lab.files().join("weavedata.db");
    fs::write(
        &database,
        renamed(DATABASE, IMPORTED, container.namespace().name()),
    )?;
    let database = database.to_str().context("a path that is not UTF-8")?;

    let shown = site1.host.ctl(&["import", database])?;
    let range = "--ipalloc-range=10.32.0.0/12";
    ensure!(
        shown.contains(&format!("weavectl launch {range} host2")),
        "{shown}"
    );
    launch_mesh(
        &[&site1.host, &site2.host],
        &Launch::plain().flag(range),
        usual_path(),
    )?;

    for _again in 0..2 {
        let attached = site1.host.weavectl(&["import", "--attach", database])?;
        ensure!(
            attached
                .to_string()
                .contains(&format!("container {GONE} does not exist; skipped")),
            "{attached}"
        );
        attached.ok()?;
        let devices = container
            .namespace()
            .ip(&["-o", "-4", "address", "show", Container::INTERFACE])?;
        for address in ADDRESSES {
            ensure!(
                devices.contains(&format!(" {address} ")),
                "no {address}: {devices}"
            );
        }
    }
    site2.host.attach_any(&site2.container, &[])?;
    ping(&site2.container, Ipv4Addr::new(10, 32, 0, 3))
}

/// Creates a container whose namespace has a name as long as an id of Docker
fn with_long_name(lab: &mut Lab, other: &Container) -> Result<Container> {
    let prefix = other.namespace().name().len() - other.name().len();
    lab.container(&"c".repeat(IMPORTED.len() - prefix))
}

/// Replaces a container id by another one of the same length
fn renamed(database: &[u8], from: &str, to: &str) -> Vec<u8> {
    let mut database = database.to_vec();
    for at in 0..database.len() - from.len() {
        let id = &mut database[at..][..from.len()];
        if id == from.as_bytes() {
            id.copy_from_slice(to.as_bytes());
        }
    }
    database
}
