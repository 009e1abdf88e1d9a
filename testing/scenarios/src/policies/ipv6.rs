//! The table of connections over IPv6, and the ways around a rule that only IPv6 has.

mod forgeries;

use std::io::Write;
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use api::PortProtocol;
use lab::ipv6::IpVersion::V6;
use lab::ipv6::PREFIX_FLAG;
use lab::judge::reach::{self, Probe, Station};
use lab::requirement::Kernel;
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::Launch;

use super::table::{SILENCE, Stage, connect, is_allowed, passes, policies, probes};
use super::{PATIENCE, apply, with_blocks_of};
use crate::scenario::Scenario;
use crate::why::wait_why;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "ipv6-policies",
    "policies have the same verdicts over IPv6, and no forged source, advertisement or header gets around \
     them",
    act,
)
.on(Kernel::Any);

fn act(lab: &mut Lab) -> Result<()> {
    let launch = Launch::plain().flag("--ipalloc-range=none").flag(PREFIX_FLAG);
    let stage = Stage::new(lab, &launch, V6)?;
    let [host1, host2, _sleeve] = &stage.hosts;
    let stations = &stage.stations;
    let [db, web, other, far, ..] = &stations[..] else {
        unreachable!()
    };
    reach::wait(stations, &probes(stations, |_, _, _| true), PATIENCE)?;
    forgeries::check([db, web, other], true).context("without policies")?;
    let listener = db
        .namespace
        .enter(|| Ok(TcpListener::bind(V6.at(db.address, 90))?))?;
    let mut kept = connect(far, db, &listener)?;
    let mut ended = connect(other, db, &listener)?;

    apply(host2, &policies().map(|policy| with_blocks_of(V6, &policy)))?;
    ensure!(
        !passes(&mut ended, SILENCE)?,
        "a connection that is older than the policy goes on"
    );
    forget_neighbors(stations)?;
    let table = probes(stations, is_allowed);
    reach::wait(stations, &table, PATIENCE)?;
    ensure!(
        kept.0.write_all(b"?").is_ok() && passes(&mut kept, PATIENCE)?,
        "an allowed connection has ended"
    );
    block_spares_ipv4(stations)?;
    forgeries::check([db, web, other], false).context("with policies")?;
    explains(host1, db)?;

    let saved = host1.files().join("ruleset");
    host1
        .sh(&format!(
            "nft list ruleset >{0}; unshare --net nft -f {0}",
            saved.display()
        ))
        .context("a saved ruleset does not load")?;
    host1.kill_weaved()?;
    forget_neighbors(stations)?;
    let is_local =
        |probe: &&Probe| probe.from < 3 && stations[..3].iter().any(|station| station.address == probe.to);
    reach::wait(
        stations,
        &Vec::from_iter(table.iter().filter(is_local).copied()),
        PATIENCE,
    )
    .context("while weaved is away")?;
    host1.launch(&launch)?;
    reach::wait(stations, &table, PATIENCE).context("after a restart")?;

    host2.ctl(&["policy", "label", far.namespace.name(), "app=former"])?;
    ensure!(
        !passes(&mut kept, SILENCE)?,
        "a connection outlasts the label that has allowed it"
    );
    host2.ctl(&["policy", "delete", "db", "job", "cache"])?;
    reach::wait(stations, &probes(stations, |_, _, _| true), PATIENCE)
}

fn forget_neighbors(stations: &[Station]) -> Result<()> {
    stations.iter().try_for_each(|station| {
        station
            .namespace
            .ip(&["-6", "neighbor", "flush", "all"])
            .map(drop)
    })
}

/// Only the rule with the block allows SCTP to the database
fn block_spares_ipv4(stations: &[Station]) -> Result<()> {
    let stations = stations
        .iter()
        .map(|station| Station::open(&station.namespace, station.address));
    let stations: Vec<Station> = stations.collect::<Result<_>>()?;
    let table = probes(&stations, |from, to, service| {
        is_allowed(from, to, service) && (to, service.0) != ("db", PortProtocol::Sctp)
    });
    reach::wait(&stations, &table, PATIENCE).context("over IPv4")
}

fn explains(host: &Host, db: &Station) -> Result<()> {
    let events = host.weavectl_beside(&["events"])?;
    for (line, is_delivered, expected) in [
        (
            format!("web2 {} tcp/80", V6.of(db.address)).as_str(),
            true,
            "to fd00:77::a02:1 is delivered",
        ),
        ("-6 job db sctp/81", true, "allowed by default/db, ingress[1]"),
        ("job db sctp/81", false, "isolated by default/db"),
        ("job 2001:db8::1 udp/53", false, "ingress of 2001:db8::1"),
        (
            "-6 other db",
            false,
            "is not delivered: ingress of db: isolated by default/db",
        ),
    ] {
        wait_why(host, line, |why| {
            why.status.success() == is_delivered && why.stdout.contains(expected)
        })?;
    }
    let expected = "policy other -> db icmp (IPv6): dropped";
    wait_until(expected, PATIENCE, || Ok(events.printed().contains(expected))).map(drop)
}
