//! Real firewalls and network managers, on an installed system with the files of the packages.

use std::fs;

use anyhow::{Result, ensure};
use lab::command::run_here;
use lab::site::Site;
use lab::topology::{ETHERNET, Host, Lab};
use lab::wait::{PATIENCE, wait_until};
use lab::weave::{Launch, program, usual_path};

use super::traffic::{add_ipv6, connects, cut, healthy, with_br_netfilter};
use crate::faults::reports::sh;
use crate::kernel_path::accelerator::share::accelerates_slow_pool;
use crate::systemd::machine::Machine;
use crate::systemd::package::installed;

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging");

/// Two hosts, the first with the system, and a machine behind it
struct Place {
    sites: [Site; 2],
    outside: Host,
    machine: Machine,
}

impl Place {
    /// Boots the first host, runs a script, installs weaved, runs another script, and connects the hosts
    fn start(lab: &mut Lab, before: &str, after: &str) -> Result<Self> {
        let system = installed("managers")?;
        let (sites, outside) = (with_br_netfilter(lab)?, lab.host("outside")?);
        lab.link(&sites[0].host, &outside, ETHERNET)?;
        let machine = Machine::boot_system(&sites[0].host, &system)?;
        let place = Self {
            sites,
            outside,
            machine,
        };
        let [near, far] = &place.sites;
        let mnt = Machine::mnt(&near.host);
        run_here(&["cp", "-rT", PACKAGING, &mnt.to_string_lossy()])?.ok()?;
        for name in ["weaved", "weavectl"] {
            fs::copy(program(name)?, mnt.join(name))?;
        }
        // Network managers wait for udev unless /sys is read-only, as in any container.
        place.sh("mount -o remount,bind,ro /sys; systemctl start dbus")?;
        place.sh(before)?;
        place.sh(
            "cd /mnt; cp -r host/. /; cp weaved weavectl /usr/bin; cp weaved.service /usr/lib/systemd/system",
        )?;
        place.sh("systemctl daemon-reload; sh /mnt/configure-host.sh")?;
        place.sh(after)?;
        place.sh(&format!("weavectl launch --no-docker --nickname {}", near.host))?;
        far.host
            .launch(&Launch::plain().peer(near.host.address_for(&far.host)?))?;
        far.host.wait_path(&near.host, usual_path(), PATIENCE)?;
        place.sh(&format!(
            "weavectl attach {} {}",
            near.cidr(),
            near.container.namespace().name()
        ))?;
        far.attach()?;
        Ok(place)
    }

    fn sh(&self, script: &str) -> Result<String> {
        self.machine.run(&["sh", "-ec", script])?.ok()
    }

    fn status(&self) -> Result<String> {
        self.sh("weavectl status | sed -n 1p")
    }

    fn expose(&self, to: &str) -> Result<()> {
        let near = &self.sites[0];
        near.host.namespace().sysctl("ipv4/ip_forward", "1")?;
        self.sh(&format!("weavectl expose --expose-to {to} 10.32.0.100/24"))?;
        let gateway = near.host.address_for(&self.outside)?;
        sh(
            self.outside.namespace(),
            &format!("ip route replace 10.32.0.0/24 via {gateway}"),
        )
    }

    fn is_open(&self) -> Result<bool> {
        let far = &self.sites[1];
        connects(self.outside.namespace(), far.container.namespace(), far.address)
    }

    /// Expects that the firewall's rules are no obstacle to the accelerator
    fn accelerates(&self) -> Result<()> {
        let [near, far] = &self.sites;
        accelerates_slow_pool(
            &near.host,
            near.container.namespace(),
            far.container.namespace(),
            far.address,
        )
    }

    /// Expects that `--expose-to` decides about the machine outside
    fn follows_exposure(&self) -> Result<()> {
        self.expose("host")?;
        ensure!(
            !self.is_open()?,
            "a host that is exposed to itself lets others in"
        );
        self.expose("underlay")?;
        wait_until("the outside reaches a container", PATIENCE, || self.is_open())?;
        self.sh("nft list table inet weave-notrack; weavectl status --check")
            .map(drop)
    }
}

pub(super) fn firewalld(lab: &mut Lab) -> Result<()> {
    let ports = "firewall-cmd --reload; firewall-cmd --permanent --add-service=weave; firewall-cmd --reload";
    let place = Place::start(lab, "systemctl start firewalld; firewall-cmd --state", ports)?;
    let (sites, status) = (&place.sites, || place.status());
    let ipv4 = sites[1].address.into();
    let own_zone = cut(sites, ipv4, "inet firewalld", status)?;
    place.sh(&own_zone)?;
    healthy(sites, ipv4, status)?;
    place.accelerates()?;

    let ipv6 = add_ipv6(sites)?;
    let reload = cut(sites, ipv6, "IPv6_rpfilter=no", status)?;
    place.sh("sed -i 's/^IPv6_rpfilter=.*/IPv6_rpfilter=no/' /etc/firewalld/firewalld.conf")?;
    place.sh(&reload)?;
    healthy(sites, ipv6, status)?;

    let is_advised = || anyhow::Ok(place.sh("weavectl check --json || true")?.contains(&own_zone));
    place.sh(&own_zone.replace("zone=weave", "zone=trusted"))?;
    place.expose("underlay")?;
    ensure!(
        !place.is_open()? && is_advised()?,
        "check is wrong about the zone trusted"
    );
    place.sh(&own_zone)?;
    ensure!(!is_advised()?, "check is wrong about the zone weave");
    place.follows_exposure()
}

pub(super) fn ufw(lab: &mut Lab) -> Result<()> {
    // Some of the sysctls and modules of ufw belong to the whole machine.
    let enable = "sed -i '/^IPT_SYSCTL/d; /^IPT_MODULES/d' /etc/default/ufw; ufw --force enable";
    let place = Place::start(lab, enable, "ufw allow from 192.168.0.0/16 to any app weave")?;
    let (sites, status) = (&place.sites, || place.status());
    let ipv4 = sites[1].address.into();
    healthy(sites, ipv4, status)?;
    healthy(sites, add_ipv6(sites)?, status)?;
    place.sh("ufw limit 22/tcp; ufw reload")?;
    place.accelerates()?;
    place.follows_exposure()?;
    place.sh(&format!("ufw route deny from {}", place.outside.address()?))?;
    ensure!(!place.is_open()?, "weaved overrides a rule of ufw");
    place.sh("ufw default reject routed")?;
    place.sh(&cut(sites, ipv4, "ufw-reject-forward", status)?)?;
    healthy(sites, ipv4, status)
}

/// Starts both managers with settings for all devices but those of the underlay
const MANAGERS: &str = r"
printf '[Match]\nName=!lo eth*\n[Network]\nDHCP=yes\n' >/etc/systemd/network/10-all.network
printf '[keyfile]\nunmanaged-devices=interface-name:eth*\n' >/etc/NetworkManager/conf.d/lab.conf
systemctl start systemd-networkd NetworkManager";

pub(super) fn unmanaged(lab: &mut Lab) -> Result<()> {
    let place = Place::start(lab, MANAGERS, "")?;
    place.expose("host")?;
    place.sh("ip link add other up type bridge; ip address add 192.0.2.1/24 dev other")?;
    for list in ["networkctl --no-legend list", "nmcli device"] {
        let managed = || place.sh(&format!("{list} | grep -v 'unmanaged\\|pending'"));
        wait_until("another device is managed", PATIENCE, || {
            Ok(managed()?.contains("other"))
        })?;
        let (all, managed) = (place.sh(list)?, managed()?);
        for ours in ["weave", "vethwe", "vxw"] {
            ensure!(all.contains(ours) && !managed.contains(ours), "{list}: {all}");
        }
    }
    healthy(&place.sites, place.sites[1].address.into(), || place.status())
}
