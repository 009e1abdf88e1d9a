//! Policies of this version beside a host of 0.3.0, which has the isolated container.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use lab::judge::reach::Station;
use lab::requirement::Kernel;
use lab::topology::Lab;
use lab::wait::wait_until;
use lab::weave::{Launch, Version, usual_path};

use super::bystanders::{FLOATING, database, keeps_holders};
use super::datagrams::{OPEN_PORT, arrives};
use super::domains::sites;
use super::{PATIENCE, app, apply, apply_with};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "upgrade-policies",
    "a host of 0.3.0 enforces a policy for whole containers on its interface, and gets no foreign source",
    act,
)
.on(Kernel::Any);

fn act(lab: &mut Lab) -> Result<()> {
    let hosts = lab.hosts_on_segment(["earlier", "present"])?;
    let [earlier, present] = &hosts;
    let launch = Launch::plain().flag("--ipalloc-range=none");
    earlier.launch(&launch.clone().version(Version::Released(releases::V0_3_0)))?;
    present.launch(&launch.peer(earlier.address()?))?;
    present.wait_path(earlier, usual_path(), PATIENCE)?;
    let mut stations = Vec::new();
    for (number, (name, host)) in (1..).zip([("db", 0), ("other", 0), ("web", 1), ("router", 1)]) {
        let container = lab.container(name)?;
        let (address, label) = (format!("10.2.0.{number}/24"), format!("app={name}"));
        hosts[host].attach(&container, &[&address, "--hostname", name, "--label", &label])?;
        stations.push(Station::open(
            container.namespace(),
            Ipv4Addr::new(10, 2, 0, number),
        )?);
    }
    let [db, other, web, router] = &stations[..] else {
        unreachable!()
    };
    router
        .namespace
        .ip(&["address", "add", &format!("{FLOATING}/24"), "dev", "ethwe"])?;
    let warnings = apply_with(present, &["--whole-container"], &[database()])?.stderr;
    ensure!(
        warnings.contains("db on earlier: its weaved is too old to judge"),
        "{warnings}"
    );

    let reaches =
        |from: &Station, source, to: &Station| arrives((&from.namespace, source), to, to.address, OPEN_PORT);
    wait_until("web reaches db", PATIENCE, || reaches(web, web.address, db))?;
    wait_until("the floating address works", PATIENCE, || {
        reaches(router, FLOATING, web)
    })?;
    ensure!(
        !reaches(other, other.address, db)?,
        "0.3.0 does not enforce the policy"
    );
    ensure!(
        !reaches(router, FLOATING, db)?,
        "a foreign address has matched a rule"
    );
    let status = earlier.ctl(&["status"])?;
    ensure!(status.starts_with("ok"), "{status}");
    keeps_holders(router, other, web)?;

    let mut of_other = sites("www.allowed.test");
    of_other["spec"]["podSelector"] = app("other");
    let warnings = apply(present, &[of_other])?;
    let too_old = "its weaved is too old for policies by domain name";
    ensure!(warnings.contains(&format!("earlier: {too_old}")), "{warnings}");
    wait_until("the status names the host", PATIENCE, || {
        Ok(present.ctl(&["status"])?.contains(too_old))
    })?;
    ensure!(
        !reaches(other, other.address, web)?,
        "0.3.0 allows something for domains"
    );
    Ok(())
}
