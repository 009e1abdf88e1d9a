//! The rules of an exposed host: their place among those of others, and the time from which they hold.

use std::fs;

use anyhow::{Result, ensure};
use lab::fault::program::precede;
use lab::fault::table_lock::TableLock;
use lab::judge::nft;
use lab::requirement::Skip;
use lab::site::{Site, on_one_network};
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::Launch;

use super::traffic::connects;
use crate::faults::reports::{check_names, has_code, recovers, sh};

const EXPOSE: [&str; 2] = ["expose", "10.32.0.100/24"];

/// A host whose policies drop packets, with a container, and a machine outside the network
struct Place {
    site: Site,
    outside: Host,
}

impl Place {
    fn new(lab: &mut Lab) -> Result<Self> {
        let [site, outside] = on_one_network(lab, ["host1", "outside"], ETHERNET)?;
        if let Some(why) = nft::lacks_masquerading(site.host.namespace())? {
            return Err(Skip(why).into());
        }
        site.host.namespace().sysctl("ipv4/ip_forward", "1")?;
        sh(
            site.host.namespace(),
            "iptables -P FORWARD DROP; iptables -P INPUT DROP",
        )?;
        Ok(Self {
            site,
            outside: outside.host,
        })
    }

    fn launch(&self) -> Result<()> {
        let path = format!("{}:{}", self.site.host.files().display(), std::env::var("PATH")?);
        self.site.host.launch(&Launch::plain().path(path.as_ref()))?;
        self.site.attach()?;
        sh(
            self.site.container.namespace(),
            "ip route add default via 10.32.0.100",
        )
    }

    fn reaches_outside(&self) -> Result<bool> {
        connects(
            self.site.container.namespace(),
            self.outside.namespace(),
            self.outside.address()?,
        )
    }

    fn reaches_dns(&self) -> Result<bool> {
        let query = ["dig", "+time=1", "+tries=1", "@10.32.0.100", "none.weave.local"];
        Ok(self.site.container.namespace().run(&query)?.status.success())
    }

    fn has_chain(&self, program: &str, chain: &str) -> Result<bool> {
        Ok(self
            .site
            .host
            .namespace()
            .run(&[program, "-w", "-S"])?
            .ok()?
            .contains(chain))
    }
}

pub(super) fn explicit_rules(lab: &mut Lab) -> Result<()> {
    let place = Place::new(lab)?;
    let (host, namespace) = (&place.site.host, place.site.host.namespace());
    sh(
        namespace,
        "iptables -N DOCKER-USER; iptables -A FORWARD -j DOCKER-USER",
    )?;
    place.launch()?;
    host.weavectl(&EXPOSE)?.ok()?;
    for (command, chain) in [
        ("-I", "FORWARD"),
        ("-A", "FORWARD"),
        ("-A", "DOCKER-USER"),
        ("-I", "INPUT"),
        ("-A", "INPUT"),
    ] {
        let passes = || {
            if chain == "INPUT" {
                place.reaches_dns()
            } else {
                place.reaches_outside()
            }
        };
        wait_until("weaved overrides the policy", PATIENCE, passes)?;
        let rule = format!("{chain} -s 10.32.0.0/24 -j REJECT");
        sh(namespace, &format!("iptables {command} {rule}"))?;
        wait_until(&format!("{command} {rule} holds"), PATIENCE, || Ok(!passes()?))?;
        host.weavectl(&EXPOSE)?.ok()?;
        ensure!(!passes()?, "weaved overrides {command} {rule}");
        sh(namespace, &format!("iptables -D {rule}"))?;
    }
    let repairs = host.status()?.repairs;
    ensure!(
        !repairs.contains_key(&api::RepairKind::PacketFilter),
        "rules of others count as damage"
    );
    sh(namespace, "iptables -A FORWARD -j DROP")?;
    let exposed = host.weavectl(&EXPOSE)?;
    ensure!(
        exposed.stderr.contains("-A FORWARD -j DROP") && !place.reaches_outside()?,
        "{exposed}"
    );
    check_names(host, &[], "forward", "-P FORWARD DROP")
}

pub(super) fn in_force(lab: &mut Lab) -> Result<()> {
    let place = Place::new(lab)?;
    let host = &place.site.host;
    // The table that steers ARP remembers an address for some seconds.
    let ruleset = || host.sh("nft list ruleset ip; nft list ruleset inet");
    place.launch()?;
    precede(&place.site.host, "iptables-restore", "sleep 0.5")?;
    host.weavectl(&EXPOSE)?.ok()?;
    let rules = ruleset()?;
    ensure!(
        rules.contains("weave-exposed") && rules.contains("10.32.0.100"),
        "after expose: {rules}"
    );
    host.weavectl(&["hide"])?.ok()?;
    let rules = ruleset()?;
    ensure!(
        !rules.contains("weave-exposed") && !rules.contains("10.32.0.100"),
        "after hide: {rules}"
    );

    let failing = precede(&place.site.host, "iptables-restore", "exit 4")?;
    let refusal = host.weavectl(&EXPOSE)?.refused()?;
    ensure!(refusal.contains("not in force"), "{refusal}");
    fs::remove_file(failing)?;
    host.weavectl(&EXPOSE)?.ok()?;

    host.weavectl(&["hide"])?.ok()?;
    let lock = TableLock::take(host.namespace(), "ip weave")?;
    let refusal = host.weavectl(&EXPOSE)?.refused()?;
    ensure!(
        refusal.contains("another program has locked the table"),
        "{refusal}"
    );
    drop(lock);
    wait_until("expose succeeds", PATIENCE, || {
        Ok(host.weavectl(&EXPOSE)?.status.success())
    })?;
    let rules = ruleset()?;
    ensure!(rules.contains("masquerade"), "after the lock: {rules}");
    Ok(())
}

pub(super) fn blocked(lab: &mut Lab) -> Result<()> {
    let place = Place::new(lab)?;
    let host = &place.site.host;
    place.launch()?;
    host.weavectl(&EXPOSE)?.ok()?;
    // The real lock is a file of this machine, which other scenarios need.
    for obstacle in ["exit 4", "exec sleep 60"] {
        let failing = precede(host, "iptables-restore", obstacle)?;
        sh(host.namespace(), "iptables -F FORWARD")?;
        // On a bridge, the status may begin with the containers that the flushed chain cuts off.
        has_code(host, api::catalog::FIREWALL, "cannot restore its chains")?;
        fs::remove_file(failing)?;
        recovers(host)?;
        wait_until("the chains pass packets", PATIENCE, || place.reaches_outside())?;
    }
    Ok(())
}

pub(super) fn fallback(lab: &mut Lab) -> Result<()> {
    let place = Place::new(lab)?;
    let host = &place.site.host;
    let failing = precede(&place.site.host, "iptables", "exit 4")?;
    place.launch()?;
    host.weavectl(&EXPOSE)?.ok()?;
    fs::remove_file(failing)?;
    wait_until("weaved returns to iptables", 2 * PATIENCE, || {
        place.reaches_outside()
    })?;

    let lock = TableLock::take(host.namespace(), "inet weave")?;
    host.weavectl(&["hide"])?.ok()?;
    ensure!(
        place.has_chain("iptables", "weave-input")?,
        "no chain replaces the table"
    );
    host.weavectl(&EXPOSE)?.ok()?;
    wait_until("the chains pass packets", PATIENCE, || place.reaches_outside())?;
    sh(host.namespace(), "iptables -A FORWARD -i weave -j REJECT")?;
    wait_until("a later rule holds", PATIENCE, || Ok(!place.reaches_outside()?))?;
    drop(lock);
    wait_until("the table replaces the chain", PATIENCE, || {
        Ok(!place.has_chain("iptables", "weave-input")?)
    })
    .map(drop)
}
