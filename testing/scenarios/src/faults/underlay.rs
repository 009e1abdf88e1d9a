//! Faults between hosts.

use anyhow::{Result, ensure};
use lab::fault::{self, Traffic};
use lab::site::{Site, in_a_line};
use lab::topology::{Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, PORT, VXLAN_PORT};
use model::PathKind;

use super::reports::{
    PATIENCE, check_names, eventually, has_code, recovers, sh, status_names, verdict, well,
};
use super::steps::{Pair, step};

pub(super) fn closed_ports(lab: &mut Lab) -> Result<()> {
    let pair = Pair::create(lab)?;
    pair.survives("UDP closed both ways", closed_both_ways)?;
    pair.survives("closed one way", closed_one_way)?;
    step("TCP closed", || closed_for_gossip(&pair.sites))
}

fn closed_both_ways([site1, site2]: &[Site; 2]) -> Result<()> {
    let witness = site1.witness(site2)?;
    let events = site1.host.weavectl_beside(&["events", "-o", "json"])?;
    let vxlan = fault::cut(&site1.host, &site2.host, Traffic::Udp(VXLAN_PORT))?;
    let sleeve = fault::cut(&site1.host, &site2.host, Traffic::Udp(PORT))?;
    for host in [&site1.host, &site2.host] {
        status_names(host, "6783")?;
        check_names(host, &[], "path", "6783")?;
    }
    sleeve.heal()?;
    for state in [r#""state":"pending""#, r#""state":"established","path":"sleeve""#] {
        wait_until(state, PATIENCE, || Ok(events.printed().contains(state)))?;
    }
    well(site1, site2)?;
    witness.follows(&site2.host, PathKind::Sleeve)?;
    vxlan.heal()
}

fn closed_one_way([site1, site2]: &[Site; 2]) -> Result<()> {
    let witness = site1.witness(site2)?;
    let vxlan = fault::deafen(&site1.host, &site2.host, Traffic::Udp(VXLAN_PORT), 1000)?;
    check_names(&site1.host, &[], "path", "UDP 6784 blocked?")?;
    check_names(&site2.host, &[], "path", "UDP 6784 blocked on the way there?")?;
    eventually("ping loses only the probes of fastdp", || {
        let ping = site2.host.ctl(&["ping", "host1", "-c", "3", "-o", "json"])?;
        let paths = serde_json::from_str::<api::Ping>(&ping)?.paths;
        let lost = paths.iter().map(|path| (path.path, path.in_use, path.lost()));
        ensure!(
            lost.eq([(PathKind::Fastdp, false, 3), (PathKind::Sleeve, true, 0)]),
            "{ping}"
        );
        Ok(())
    })?;
    let all = fault::deafen(&site1.host, &site2.host, Traffic::All, 1000)?;
    status_names(&site2.host, "0 of 1 peers connected")?;
    check_names(&site2.host, &[], "tcp", "6783")?;
    let line = ["why", &site2.address.to_string(), &site1.address.to_string()];
    let finished = site2.host.weavectl(&line)?;
    ensure!(
        finished.status.code() == Some(2) && finished.stderr.contains("does not answer: host1"),
        "{finished}"
    );
    all.heal()?;
    well(site1, site2)?;
    witness.follows(&site2.host, PathKind::Sleeve)?;
    vxlan.heal()
}

fn closed_for_gossip([site1, site2]: &[Site; 2]) -> Result<()> {
    let hosts = [&site1.host, &site2.host];
    let connections = |host: &Host| host.ctl(&["status", "connections"]);
    let is_outbound = connections(&site1.host)?.contains("->");
    let [dialing, dialed] = if is_outbound { hosts } else { [hosts[1], hosts[0]] };
    let cut = fault::cut(dialing, dialed, Traffic::Tcp(PORT))?;
    has_code(
        dialing,
        api::catalog::CONTROL_PORT,
        "is TCP port 6783 open there?",
    )?;
    for host in hosts {
        check_names(host, &[], "tcp", "6783")?;
    }
    site1.ping(site2, |ping| ping)?.all_answered()?;
    cut.heal()?;
    well(site1, site2)?;

    // The control: a host without weaved refuses the dials, which is no fault of the network.
    dialed.kill_weaved()?;
    wait_until("the peer counts as stopped", PATIENCE, || {
        Ok(connections(dialing)?.contains("weaved is not running there"))
    })?;
    recovers(dialing)
}

pub(super) fn wrong_checksum([site1, site2]: &[Site; 2]) -> Result<()> {
    let witness = site1.witness(site2)?;
    // With offloads, veth devices neither compute nor verify checksums.
    for (host, other) in [(&site1.host, &site2.host), (&site2.host, &site1.host)] {
        sh(
            host.namespace(),
            &format!("ethtool -K {} tx off rx off", host.leg_towards(other)?.device),
        )?;
    }
    sh(
        site2.host.namespace(),
        "nft 'add table ip lab; add chain ip lab in { type filter hook prerouting priority -300; }; \
         add rule ip lab in udp dport 6784 @th,48,16 set 1'",
    )?;
    check_names(&site2.host, &[], "outer_checksum", "SNAT")?;
    witness.follows(&site2.host, PathKind::Sleeve)?;
    sh(site2.host.namespace(), "nft delete table ip lab")
}

pub(super) fn reverse_path_filter([site1, site2]: &[Site; 2]) -> Result<()> {
    let witness = site1.witness(site2)?;
    let host = site2.host.namespace();
    sh(
        host,
        "ip link add lab up type bridge; echo 1 > /proc/sys/net/ipv4/conf/all/rp_filter",
    )?;
    host.ip(&["route", "add", &site1.host.address()?.to_string(), "dev", "lab"])?;
    check_names(&site2.host, &[], "rp_filter", "reverse path filters dropped")?;
    sh(host, "ip link delete lab")?;
    // Before `why`, whose probes make the switches learn again
    witness.follows(&site2.host, PathKind::Fastdp)
}

pub(super) fn relay_gone(lab: &mut Lab) -> Result<()> {
    let [near, relay, far] = &in_a_line(lab, ["near", "relay", "far"], &Launch::plain(), PathKind::Fastdp)?;
    well(near, far)?;
    eventually("the status counts the relayed host", || {
        let before = verdict(&near.host)?;
        ensure!(
            before.split(';').next() == Some("ok: 2 other hosts: 1 direct, 1 relayed"),
            "{before}"
        );
        Ok(())
    })?;
    relay.host.kill_weaved()?;
    let _gone = fault::filter(&relay.host, Traffic::All)?;
    status_names(&far.host, &relay.host.address_for(&far.host)?.to_string())?;
    // This host has no target that could fail.
    status_names(&near.host, "relay")?;
    let listed = near.host.weavectl(&["ps", "--all-hosts", "-o", "json"])?;
    ensure!(
        listed.status.code() == Some(1)
            && listed.stdout.contains(&near.cidr())
            && listed.stderr.contains("the containers of relay are missing"),
        "{listed}"
    );
    check_names(&near.host, &[], "leases", "unreachable")
}
