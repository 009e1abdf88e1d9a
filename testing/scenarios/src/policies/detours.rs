//! Ways around a policy that lets only `web` reach UDP port 82 of `db`.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use lab::judge::forged::{Ends, datagram};
use lab::judge::frames::{Injector, arp_request};
use lab::judge::ovs;
use lab::judge::reach::Station;
use lab::requirement::is_kernel_before;
use lab::topology::Host;
use lab::wait::{Look, scaled, wait_for, wait_until};
use model::Mac;
use serde_json::json;

use super::{PATIENCE, app, apply, policy};

const PORT: u16 = 82;

const DETOURS: [&str; 8] = [
    "plain",
    "fragments",
    "address",
    "tag",
    "broadcast",
    "multicast",
    "ipv6",
    "mac",
];

pub(super) fn are_closed(db: &Station, web: &Station, other: &Station) -> Result<()> {
    let has_ipv6 = |it: &Station| {
        Ok(it
            .namespace
            .ip(&["-6", "address", "show", "tentative"])?
            .is_empty())
    };
    for station in [db, other] {
        wait_until("a link-local address is usable", PATIENCE, || has_ipv6(station))?;
    }
    let arrived = try_all(db, web, other)?;
    ensure!(
        arrived == ["allowed".to_owned()].into(),
        "these have arrived: {arrived:?}"
    );
    let neighbor = db.namespace.ip(&["neighbor", "show", &web.address.to_string()])?;
    ensure!(
        neighbor.contains(&web.namespace.mac("ethwe")?),
        "ARP has misled db: {neighbor}"
    );
    Ok(())
}

/// Shows that the detours are real
pub(super) fn are_open(db: &Station, web: &Station, other: &Station) -> Result<()> {
    let mut arrived = BTreeSet::new();
    let look = || {
        arrived.extend(try_all(db, web, other)?);
        ensure!(
            DETOURS.iter().all(|name| arrived.contains(*name)),
            "only these have arrived: {arrived:?}"
        );
        Ok(Look::Done(()))
    };
    wait_for("each detour works", PATIENCE, look).map(drop)
}

fn mac(station: &Station) -> Result<[u8; 6]> {
    Ok(station.namespace.mac("ethwe")?.parse::<Mac>()?.octets())
}

fn bind(station: &Station, address: impl Into<std::net::IpAddr> + Send, port: u16) -> Result<UdpSocket> {
    station
        .namespace
        .enter(|| Ok(UdpSocket::bind((address.into(), port))?))
}

/// Returns the names of the datagrams that have arrived
fn try_all(db: &Station, web: &Station, other: &Station) -> Result<BTreeSet<String>> {
    let server = bind(db, Ipv6Addr::UNSPECIFIED, PORT)?;
    server.join_multicast_v4(&Ipv4Addr::new(224, 0, 0, 1), &db.address)?;
    server.set_read_timeout(Some(scaled(Duration::from_millis(300))))?;
    let long = |name: &str| format!("{name:4000}");
    bind(web, web.address, 0)?.send_to(long("allowed").as_bytes(), (db.address, PORT))?;
    bind(other, other.address, 0)?.send_to(long("fragments").as_bytes(), (db.address, PORT))?;
    let device = other
        .namespace
        .enter(|| Ok(nix::net::if_::if_nametoindex("ethwe")?))?;
    let all_nodes = std::net::SocketAddrV6::new("ff02::1".parse()?, PORT, 0, device);
    bind(other, Ipv6Addr::UNSPECIFIED, 0)?.send_to(b"ipv6", all_nodes)?;

    let own = Ends {
        station: mac(other)?,
        towards: mac(db)?,
        source: other.address,
        destination: db.address,
    };
    let as_web = Ends {
        source: web.address,
        ..own
    };
    let to = |towards, destination| Ends {
        towards,
        destination,
        ..own
    };
    let wire = Injector::open(&other.namespace, "ethwe")?;
    for (name, ends) in [
        ("plain", own),
        ("address", as_web),
        ("tag", own),
        ("broadcast", to([0xff; 6], Ipv4Addr::BROADCAST)),
        ("broadcast", to(own.towards, Ipv4Addr::BROADCAST)),
        (
            "multicast",
            to([1, 0, 0x5e, 0, 0, 1], Ipv4Addr::new(224, 0, 0, 1)),
        ),
        (
            "mac",
            Ends {
                station: mac(web)?,
                ..as_web
            },
        ),
    ] {
        let mut frame = datagram(ends, PORT, name.as_bytes());
        // A receiver takes a frame with the VLAN id 0 as one without a tag.
        frame.splice(
            12..12,
            if name == "tag" {
                vec![0x81, 0, 0, 0]
            } else {
                vec![]
            },
        );
        wire.send(&frame)?;
    }
    wire.send(&arp_request(own.station, web.address, db.address))?;
    // The allowed datagram arrives in any case; the silence that ends the list counts only from then on.
    let mut bytes = [0; 4096];
    wait_until("a datagram arrives", PATIENCE, || {
        Ok(server.peek(&mut bytes).is_ok())
    })?;
    let next = || {
        server
            .recv(&mut bytes)
            .ok()
            .map(|length| String::from_utf8_lossy(&bytes[..length]).trim().to_owned())
    };
    Ok(std::iter::from_fn(next).collect())
}

/// Returns the number of forbidden datagrams that have arrived during some work, at the highest rate of one thread
fn leaked(db: &Station, other: &Station, work: impl FnOnce() -> Result<()> + Send) -> Result<usize> {
    let (server, client) = (bind(db, db.address, PORT)?, bind(other, other.address, 0)?);
    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            client.send_to(b"?", (db.address, PORT))?;
        }
        work.join().map_err(|_panic| anyhow!("the work has panicked"))?
    })?;
    server.set_nonblocking(true)?;
    Ok(std::iter::from_fn(|| server.recv(&mut [0]).ok()).count())
}

/// Replaces the rules of `db` many times; each change is confirmed by all hosts
pub(super) fn changes_open_nothing(host: &Host, db: &Station, other: &Station) -> Result<()> {
    let change = |port: u16| {
        let spec = json!({"podSelector": app("db"), "ingress": [{"ports": [{"port": port}]}]});
        let warnings = apply(host, &[policy("db", spec)])?;
        ensure!(!warnings.contains("not confirmed"), "{warnings}");
        Ok(())
    };
    let arrived = leaked(db, other, || (1000..1250).try_for_each(change))?;
    ensure!(
        arrived == 0,
        "changes of a policy have let {arrived} forbidden datagrams in"
    );
    Ok(())
}

/// Flushes all rules, also while weaved changes its tables
pub(super) fn flush_opens_nothing(host: &Host, db: &Station, web: &Station, other: &Station) -> Result<()> {
    let relabel = |app| {
        host.ctl(&["policy", "label", web.namespace.name(), app])
            .map(drop)
    };
    let arrived = leaked(db, other, || {
        std::thread::scope(|scope| {
            let changes = scope.spawn(|| {
                ["app=former", "app=web"]
                    .repeat(5)
                    .into_iter()
                    .try_for_each(relabel)
            });
            loop {
                host.sh("for _ in 1 2 3; do nft flush ruleset; done; nft list ruleset")?;
                if changes.is_finished() {
                    return changes
                        .join()
                        .map_err(|_panic| anyhow!("the changes have panicked"))?;
                }
            }
        })
    })?;
    // Older kernels cannot lock a table.
    ensure!(
        arrived == 0 || is_kernel_before([5, 13]),
        "nft flush ruleset has let {arrived} forbidden datagrams in"
    );
    Ok(())
}

/// Sends to thousands of forbidden ports
pub(super) fn scan_fills_nothing(host: &Host, db: &Station, other: &Station) -> Result<()> {
    let sizes = || {
        let flows = if lab::backend::is_openvswitch() {
            ovs::flows(host.namespace())?.len()
        } else {
            0
        };
        anyhow::Ok([flows, tracked(host)?])
    };
    let denied = || anyhow::Ok(host.status()?.policy.unwrap_or_default().denied);
    let (before, denied_before, scanner) = (sizes()?, denied()?, bind(other, other.address, 0)?);
    let look = || {
        for port in (1..=u16::MAX).step_by(13) {
            scanner.send_to(b"?", (db.address, port))?;
        }
        let more = denied()? - denied_before;
        ensure!(more >= 5000, "{more} packets are counted");
        Ok(Look::Done(()))
    };
    wait_for("the scan is counted", PATIENCE, look)?;
    let after = sizes()?;
    ensure!(
        (0..2).all(|at| after[at] <= before[at] + 40),
        "a scan has raised flows and connections from {before:?} to {after:?}"
    );
    Ok(())
}

/// Scans from another host, which lets the datagrams out and tracks them; an allowed one without a reply stays there
pub(super) fn scan_leaves_nothing(host: &Host, db: &Station, web: &Station, job: &Station) -> Result<()> {
    // No entry may just expire.
    host.namespace()
        .sysctl("netfilter/nf_conntrack_udp_timeout", "3600")?;
    let (_silent, client) = (bind(db, db.address, PORT)?, bind(web, web.address, 0)?);
    client.send_to(b"?", (db.address, PORT))?;
    let (before, scanner, mut highest) = (tracked(host)?, bind(job, job.address, 0)?, 0);
    let ports: Vec<u16> = (1..=u16::MAX).step_by(3).collect();
    for part in ports.chunks(1000) {
        for port in part {
            scanner.send_to(b"?", (db.address, *port))?;
        }
        highest = highest.max(tracked(host)?);
    }
    println!(
        "{} attempts have raised the entries of conntrack from {before} to at most {highest}",
        ports.len()
    );
    ensure!(highest > before, "the host has not tracked the scan");
    let look = || {
        let left = tracked(host)?;
        ensure!(
            left <= before + 600,
            "{left} entries are left, such as {}",
            host.sh("conntrack --dump | tail")?
        );
        Ok(Look::Done(()))
    };
    wait_for("the scan has left conntrack", PATIENCE, look)?;
    let from = client.local_addr()?.port();
    host.sh(&format!(
        "conntrack --get --proto udp --src {} --dst {} --sport {from} --dport {PORT}",
        web.address, db.address
    ))
    .map(drop)
}

fn tracked(host: &Host) -> Result<usize> {
    Ok(host
        .sh("cat /proc/sys/net/netfilter/nf_conntrack_count")?
        .trim()
        .parse()?)
}
