//! Addresses and names of attached containers.

use anyhow::{Context, Result, ensure};
use lab::ipv6::IpVersion::V6;
use lab::ipv6::PREFIX_FLAG;
use lab::requirement::Kernel;
use lab::topology::{Container, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, launch_mesh, usual_path};

use super::{PATIENCE, addresses, attach, resolve, wait_output, wait_ping, wait_status};
use crate::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario::new(
    "ipv6-containers",
    "attach gives a derived IPv6 address, which has its names, is repaired, and leaves with its IPv4 address",
    act,
)
.on(Kernel::Any);

fn act(lab: &mut Lab) -> Result<()> {
    let [host1, host2] = lab.hosts_on_segment(["host1", "host2"])?;
    let launch = Launch::plain().flag(PREFIX_FLAG);
    launch_mesh(&[&host1, &host2], &launch, usual_path())?;
    let db = lab.container("db")?;
    db.namespace().output(&[
        "sh",
        "-c",
        "ip link add eth0 up type veth peer name eth1; ip link set eth1 up",
    ])?;
    host1.attach(&db, &["10.32.0.5/12", "--hostname", "db"])?;
    let db_address = "fd00:77::a20:5".parse()?;
    db.namespace()
        .enter(|| Ok(std::net::UdpSocket::bind((db_address, 0))?))
        .context("the address is not usable at once")?;
    ensure!(addresses(db.namespace(), "ethwe")? == "fd00:77::a20:5/108");
    let route = db.namespace().ip(&["route", "get", "ff05::77"])?;
    ensure!(route.contains("dev ethwe"), "multicast takes {route}");
    ensure!(host1.ctl(&["ps"])?.contains("fd00:77::a20:5/108"));
    ensure!(resolve(&host1, &["db", "AAAA"])? == "fd00:77::a20:5");

    let (web, _address) = attach(lab, &host2, "web")?;
    let name_server = V6.of(host2.ctl_address(&["expose"])?);
    host2.sh("ip6tables -A INPUT -p icmpv6 -j ACCEPT; ip6tables -P INPUT DROP")?;
    let ping_by_name = || {
        lab::resolving::run(
            web.namespace(),
            name_server,
            "weave.local",
            host2.files(),
            &["ping", "-6", "-c1", "-W1", "db"],
        )
    };
    wait_until("ping -6 by name", PATIENCE, || {
        Ok(ping_by_name()?.status.success())
    })?;
    host2.ctl(&["dns-add", "10.32.0.5", "-h", "outside"])?;
    for (question, expected) in [
        (["-x", "fd00:77::a20:5"], "db.weave.local."),
        (["-x", "fd00:77::a20:99"], "NXDOMAIN"),
        (["outside.weave.local", "AAAA"], "NOERROR"),
    ] {
        wait_output(expected, || resolve(&host2, &question))?;
    }

    db.namespace().ip(&["link", "set", "ethwe", "down"])?;
    wait_ping(web.namespace(), db_address)?;
    host1.kill_weaved()?;
    db.namespace()
        .ip(&["address", "delete", "fd00:77::a20:5/108", "dev", "ethwe"])?;
    host1.launch(&launch)?;
    wait_ping(web.namespace(), db_address)?;

    let name_of_db = || resolve(&host2, &["db", "AAAA"]);
    db.namespace()
        .output(&["sysctl", "net.ipv6.conf.all.disable_ipv6=1"])?;
    wait_output("NOERROR", name_of_db).context("with IPv6 turned off")?;
    wait_status(&host1, "IPv4 only: db")?;
    db.namespace()
        .output(&["sysctl", "net.ipv6.conf.all.disable_ipv6=0"])?;
    wait_output("fd00:77::a20:5", name_of_db)?;
    follows_ipv4(&host1, &db)?;
    names_an_unreadable_table(&host2)?;
    wait_status(&host1, "ok: ")
}

fn follows_ipv4(host: &Host, db: &Container) -> Result<()> {
    let name = db.namespace().name();
    let refusal = host
        .weavectl(&["attach", "fd00:77::a20:6/108", name])?
        .refused()?;
    ensure!(refusal.contains("comes and goes with 10.32.0.6"), "{refusal}");
    host.attach(db, &["10.2.0.1/24"])?;
    let removed = host.ctl(&["detach", "10.32.0.5/12", name])?;
    ensure!(removed.trim() == "10.32.0.5", "{removed}");
    ensure!(addresses(db.namespace(), "ethwe")? == "fd00:77::a02:1/120");
    host.ctl(&["detach", "10.2.0.1/24", name])?;
    ensure!(
        !db.namespace().devices()?.contains("ethwe"),
        "the interface outlasts its last address"
    );
    Ok(())
}

/// Loading the output of `nft list ruleset` has the same effect on the tables of iptables
fn names_an_unreadable_table(host: &Host) -> Result<()> {
    host.sh("nft add rule ip6 filter INPUT ct state established accept")?;
    let remedy = "nft delete table ip6 filter";
    wait_status(host, remedy)?;
    host.weavectl(&["expose"])?.refused()?;
    host.sh(remedy)?;
    wait_status(host, "ok: ")
}
