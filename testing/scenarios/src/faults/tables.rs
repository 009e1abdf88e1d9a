//! Full tables of a bridge.

use anyhow::{Result, ensure};
use lab::judge::frames::Injector;
use lab::site::{launch_and_attach, on_one_network};
use lab::topology::{Container, ETHERNET, Lab};
use lab::weave::Launch;
use model::PathKind;

use super::reports::{check_names, recovers, sh, status_names};
use crate::upcalls::strangers;

pub(super) fn of_the_bridge(lab: &mut Lab) -> Result<()> {
    let sites = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    // Over the sleeve, weaved learns each address itself, whatever the limits of this kernel.
    launch_and_attach(&sites, &Launch::plain().flag("--fastdp=off"), PathKind::Sleeve)?;
    let [site, other] = &sites;
    let host = &site.host;

    // With the container and the sleeve, these are all ports.
    sh(
        host.namespace(),
        "for n in $(seq 1021); do echo link add filler$n group 7 master weave type veth peer name end$n; done \
         | ip -batch -",
    )?;
    status_names(host, "1023 ports")?;
    check_names(host, &[], "table_full", "1023 ports")?;
    let late = lab.container("late")?;
    let refused = host.weavectl(&["attach", late.namespace().name()])?.refused()?;
    ensure!(refused.contains("1,023 ports"), "{refused}");
    sh(host.namespace(), "ip link delete filler1")?;
    // One port for the container, whose start ends the report of its failure, and one that stays free
    sh(host.namespace(), "ip link delete filler2")?;
    host.attach_any(&late, &[])?;
    recovers(host)?;
    sh(host.namespace(), "ip link delete group 7")?;

    let injector = Injector::open(site.container.namespace(), Container::INTERFACE)?;
    // In bursts, which the queue of the sleeve holds
    for burst in 0..200 {
        strangers(&injector, burst * 100..(burst + 1) * 100)?;
        host.status()?;
    }
    status_names(host, "MAC addresses")?;
    status_names(&other.host, "MAC addresses")
}
