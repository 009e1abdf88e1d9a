//! Full tables are reported: the kernel's neighbors, and the names of a host.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::command::run_here;
use lab::requirement::{Kernel, Skip};
use lab::site::{Site, full_mesh};
use lab::topology::Lab;
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, usual_path};

use crate::faults::fault;
use crate::faults::reports::{check_names, sh, status_names, verdict};
use crate::scenario::{Scenario, is_guest};

pub(crate) const SCENARIOS: &[Scenario] = &[
    fault(
        "limit-neighbors",
        "a full ARP table is reported, and the limits of the packages cure it",
        Kernel::OpenVswitch,
        neighbors,
    ),
    fault(
        "limit-names",
        "thousands of addresses get a name, and a container beyond the limit a warning",
        Kernel::Own,
        names,
    ),
];

const CONFIGURE: &str = include_str!("../../../packaging/configure-host.sh");
const SYSCTLS: &str = include_str!("../../../packaging/host/usr/lib/sysctl.d/20-weave.conf");

/// More partners than a stock kernel has entries
const PARTNERS: usize = 1500;

fn addresses() -> impl Iterator<Item = Ipv4Addr> {
    (Ipv4Addr::new(10, 40, 0, 1).to_bits()..).map(Ipv4Addr::from_bits)
}

fn neighbors(lab: &mut Lab) -> Result<()> {
    ensure!(
        is_guest(),
        Skip("would change the limit of this machine; runs only in a guest".to_owned())
    );
    let stock = run_here(&["sysctl", "--all", "--pattern", "neigh.default.gc_thresh"])?
        .ok()?
        .replace(' ', "");
    let result = overflow(lab);
    for setting in stock.lines() {
        run_here(&["sysctl", "-w", setting])?.ok()?;
    }
    result
}

fn overflow(lab: &mut Lab) -> Result<()> {
    let sites = full_mesh(lab, ["host1", "host2"], &Launch::plain(), usual_path())?;
    let [near, far] = &sites;
    sh(near.container.namespace(), "ip route add 10.40.0.0/16 dev ethwe")?;
    sh(
        far.container.namespace(),
        "ip link set lo up; ip route add local 10.40.0.0/16 dev lo",
    )?;
    let arrived = reached(near, far)?;
    println!("{arrived} of {PARTNERS} partners are reached with the kernel's limits");
    ensure!(arrived < PARTNERS, "the table does not overflow");
    status_names(&near.host, "ARP table")?;
    check_names(&near.host, &[], "table_full", "gc_thresh3")?;

    let file = lab.files().join("sysctl.conf");
    fs::write(&file, SYSCTLS)?;
    run_here(&["sh", "-c", CONFIGURE, "sh", &file.to_string_lossy()])?.ok()?;
    wait_until("all partners are reached", PATIENCE, || {
        Ok(reached(near, far)? == PARTNERS)
    })?;
    wait_until("the host is ok", PATIENCE, || {
        Ok(verdict(&near.host)?.starts_with("ok"))
    })
    .map(drop)
}

/// Sends a datagram to one partner after the other; returns how many arrive before the first loss
fn reached(from: &Site, to: &Site) -> Result<usize> {
    let bind = |site: &Site| {
        site.container
            .namespace()
            .enter(|| Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 9))?))
    };
    let (sender, receiver) = (bind(from)?, bind(to)?);
    receiver.set_read_timeout(Some(Duration::from_secs(3)))?;
    let arrives = |partner: &Ipv4Addr| {
        sender
            .send_to(&[0], (*partner, 9))
            .and_then(|_sent| receiver.recv(&mut [0]))
            .is_ok()
    };
    Ok(addresses().take(PARTNERS).take_while(arrives).count())
}

fn names(lab: &mut Lab) -> Result<()> {
    let site = Site::create(lab, "host1")?;
    let host = &site.host;
    host.launch(&Launch::plain())?;
    let addresses: Vec<String> = addresses()
        .take(1024)
        .map(|address| address.to_string())
        .collect();
    let addresses = addresses.join(" ");
    let run = |line: String| host.weavectl(&line.split(' ').collect::<Vec<_>>());
    for name in 0..16 {
        run(format!("dns-add -h n{name} {addresses}"))?.ok()?;
    }
    status_names(host, "limit of 16384 names")?;
    let attached = run(format!("attach --hostname late {}", site.container.pid()))?;
    ensure!(
        attached.status.success() && attached.stderr.contains("limit of 16384 names"),
        "{attached}"
    );
    run(format!("dns-remove -h n0 {addresses}"))?.ok()?;
    ensure!(verdict(host)?.starts_with("ok"), "the host stays degraded");
    Ok(())
}
