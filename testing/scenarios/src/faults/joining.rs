//! Faults that keep a host from joining.

use std::io::{self, Write as _};
use std::net::TcpListener;

use anyhow::{Result, ensure};
use lab::fault::{self, Traffic};
use lab::site::on_one_network;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::wait_until;
use lab::weave::{Launch, MEETING, PORT, VXLAN_PORT};

use super::reports::{PATIENCE, check_clears, check_names, checks, recovers, status_names};

fn two_hosts(lab: &mut Lab) -> Result<[Host; 2]> {
    let [one, other] = lab.hosts(["host1", "host2"])?;
    lab.link(&one, &other, ETHERNET)?;
    Ok([one, other])
}

pub(super) fn ports(lab: &mut Lab) -> Result<()> {
    let [here, there] = &two_hosts(lab)?;
    let peer = [&*there.address()?.to_string()];
    check_names(here, &peer, "tcp", "start weaved there")?;
    let listener = there.weavectl_beside(&["check", "--listen"])?;
    wait_until("weavectl listens", PATIENCE, || {
        Ok(!listener.printed().is_empty())
    })?;
    // TCP out and in; UDP 6783 and 6784 out, then in; MTU; NAT
    let outcomes = |expected: &str| {
        let mut all = checks(here, &peer)?;
        all.retain(|check| ["tcp", "udp", "mtu", "nat"].contains(&check.id.as_str()));
        ensure!(
            all.iter()
                .map(|check| check.outcome.as_str())
                .eq(expected.split(' ')),
            "not {expected}: {all:#?}"
        );
        Ok(())
    };
    outcomes("ok ok ok ok ok ok ok ok")?;
    for (receiver, sender, traffic, expected) in [
        (there, here, Traffic::Udp(PORT), "ok ok failed ok ok ok ok ok"),
        (
            here,
            there,
            Traffic::Udp(VXLAN_PORT),
            "ok ok ok ok ok warning ok ok",
        ),
        (
            here,
            there,
            Traffic::LargeUdp(PORT),
            "ok ok ok ok ok ok warning ok",
        ),
    ] {
        let fault = fault::deafen(receiver, sender, traffic, 1000)?;
        outcomes(expected)?;
        fault.heal()?;
    }
    there.namespace().ip(&[
        "route",
        "add",
        "10.40.0.0/16",
        "via",
        &here.address()?.to_string(),
    ])?;
    check_names(there, &[], "address_range", "10.40.0.0/16")
}

pub(super) fn wrong_password(lab: &mut Lab) -> Result<()> {
    let [member, new] = &two_hosts(lab)?;
    member.launch(&Launch::plain().password("one password"))?;
    let peer = [&*member.address()?.to_string()];
    let before = checks(new, &peer)?;
    ensure!(before.iter().all(|check| check.outcome != "failed"), "{before:?}");
    new.launch(&Launch::plain())?;
    check_names(new, &peer, "compatibility", "no password specified")?;
    new.stop()?;
    new.launch(&Launch::plain().password("another").peer(member.address()?))?;
    status_names(new, "passwords differ")?;
    check_names(member, &[], "handshake", "passwords differ")?;
    // With one list of peers for all hosts, each is also refused by the other.
    member.ctl(&["connect", &new.address()?.to_string()])?;
    status_names(member, "0 of 1 peers connected")?;
    status_names(new, "0 of 1 peers connected")?;

    // The cure on the other host ends the warning here, without a restart.
    new.stop()?;
    new.launch(&Launch::plain().password("one password").peer(member.address()?))?;
    check_clears(member, "handshake")
}

/// The host that gets the password has no targets, so none of its own connections fails
pub(super) fn password_on_one_host(lab: &mut Lab) -> Result<()> {
    let [first, second] = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    let joining = Launch::plain().peer(first.host.address()?);
    first.host.launch(&Launch::plain())?;
    second.host.launch(&joining)?;
    for site in [&first, &second] {
        site.host.attach_any(&site.container, &[])?;
    }
    first.host.stop()?;
    first.host.launch(&Launch::plain().password("one password"))?;
    for site in [&first, &second] {
        status_names(&site.host, "give all hosts the same password")?;
    }

    second.host.stop()?;
    second.host.launch(&joining.password("one password"))?;
    for site in [&first, &second] {
        recovers(&site.host)?;
        check_clears(&site.host, "handshake")?;
    }
    Ok(())
}

pub(super) fn other_range(lab: &mut Lab) -> Result<()> {
    let [member, new] = on_one_network(lab, ["host1", "host2"], ETHERNET)?;
    member.host.launch(&Launch::plain())?;
    member.attach()?;
    new.host.launch(
        &Launch::plain()
            .peer(member.host.address()?)
            .flag("--ipalloc-range=10.64.0.0/16"),
    )?;
    new.host.wait_peers(2, 2, MEETING)?;
    let _waits = new
        .host
        .weavectl_beside(&["attach", new.container.namespace().name()])?;
    check_names(&new.host, &[], "address_range", "10.64.0.0/16")?;
    status_names(&new.host, "range")
}

/// The peer sends only the first bytes of Weave Net; the scenario `upgrade` has a real older weaved
pub(super) fn old_version(lab: &mut Lab) -> Result<()> {
    let [old, new] = &two_hosts(lab)?;
    let address = old.address()?;
    let listener = old
        .namespace()
        .enter(|| Ok(TcpListener::bind((address, PORT))?))?;
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _refused = stream
                .write_all(b"weave\x01\x02")
                .and_then(|()| io::copy(&mut stream, &mut io::sink()));
        }
    });
    check_names(
        new,
        &[&address.to_string()],
        "compatibility",
        "update the older host",
    )?;
    new.launch(&Launch::plain().peer(address))?;
    status_names(new, "version range [1,2]")
}
