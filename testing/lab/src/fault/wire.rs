//! A lossy wire: two hosts joined by a router that drops and reorders packets.
//!
//! ```text
//! with netem:   one ── router ── other      the router's queues drop, delay and reorder packets
//!
//! without:      one ── router ── other      the router drops some packets, and sends some over the
//!                      │    │               detour, whose queue is so slow that others overtake them
//!                      detour
//! ```
//! The hosts' kernels segment batches of datagrams before they send them, so the router handles the same packets as a
//! wire, and each loss is one packet.

use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::{Fault, TABLES, execute};
use crate::namespace::Namespace;
use crate::topology::{ETHERNET, Host, Lab};

/// Quality of a wire
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roughness {
    /// Lost packets, in thousandths
    pub loss_per_mille: u16,
    /// Reordered packets, in percent
    pub reorder_per_cent: u8,
    /// Delay of the overtaken packets; without netem, the length of the detour's queue determines it
    pub delay: Duration,
}

/// Numbers of packets towards one end
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Lost packets
    pub dropped: u64,
    /// Packets that overtook others, or took the detour
    pub reordered: u64,
}

/// Two hosts, joined by a router
#[derive(Debug)]
pub struct Wire {
    ends: [Host; 2],
    router: Host,
    /// Without netem: the host on the detour
    detour: Option<Host>,
}

impl Wire {
    /// Joins two hosts without a common network
    pub fn join(lab: &mut Lab, host1: &Host, host2: &Host) -> Result<Self> {
        let router = lab.router("router")?;
        for end in [host1, host2] {
            lab.link(end, &router, ETHERNET)?;
            let device = end.leg_towards(&router)?.device;
            end.namespace()
                .ip(&["link", "set", "dev", &device, "gso_max_segs", "1"])?;
        }
        host1.route(host2.address_for(&router)?, &router)?;
        host2.route(host1.address_for(&router)?, &router)?;
        let detour = match has_netem(router.namespace())? {
            true => None,
            false => Some(long_way(lab, &router)?),
        };
        Ok(Self {
            ends: [host1.clone(), host2.clone()],
            router,
            detour,
        })
    }

    /// Drops and reorders packets in both directions until the fault is removed
    pub fn disturb(&self, roughness: Roughness) -> Result<Rough<'_>> {
        let (fault, counters) = match &self.detour {
            None => (self.by_netem(roughness)?, Counters::Netem),
            Some(detour) => self.by_detour(detour, roughness)?,
        };
        Ok(Rough {
            wire: self,
            fault,
            counters,
        })
    }

    fn by_netem(&self, roughness: Roughness) -> Result<Fault> {
        let loss = format!("{}%", f64::from(roughness.loss_per_mille) / 10.0);
        let delay = format!("{}us", roughness.delay.as_micros());
        let reorder = format!("{}%", roughness.reorder_per_cent);
        // Room for more than any stream has under way: what is lost is lost on purpose.
        let netem = [
            "netem", "limit", "100000", "loss", &loss, "delay", &delay, "reorder", &reorder, "50%",
        ];
        let mut fault = Fault::none();
        for end in &self.ends {
            let device = self.router.leg_towards(end)?.device;
            fault = fault.and(queue(self.router.namespace(), &device, &netem)?);
        }
        Ok(fault)
    }

    fn by_detour(&self, detour: &Host, roughness: Roughness) -> Result<(Fault, Counters)> {
        let back = detour.leg_towards(&self.router)?.device;
        let slow = ["tbf", "rate", DETOUR_RATE, "burst", "1600", "limit", "10mb"];
        let mut fault = queue(detour.namespace(), &back, &slow)?;

        let table = format!("lab{}", TABLES.fetch_add(1, Ordering::Relaxed));
        let mut put = vec![
            format!("add table ip {table}"),
            format!("add chain ip {table} arriving {{ type filter hook prerouting priority -300 ; }}"),
        ];
        for [from, to] in self.directions() {
            let device = self.router.leg_towards(from)?.device;
            let to = to.name();
            let rule = format!("add rule ip {table} arriving iifname {device} numgen random mod");
            put.extend([
                format!("add counter ip {table} dropped-{to}"),
                format!("add counter ip {table} reordered-{to}"),
                format!(
                    "{rule} 1000 < {} counter name dropped-{to} drop",
                    roughness.loss_per_mille
                ),
                format!(
                    "{rule} 100 < {} counter name reordered-{to} meta mark set {MARK}",
                    roughness.reorder_per_cent
                ),
            ]);
        }
        let line = |what: String| vec!["nft".to_owned(), what];
        for what in put {
            execute(self.router.namespace(), &line(what))?;
        }
        fault = fault.and(Fault {
            undo: vec![(
                self.router.namespace().clone(),
                line(format!("delete table ip {table}")),
            )],
        });
        Ok((fault, Counters::Nft(table)))
    }

    fn directions(&self) -> [[&Host; 2]; 2] {
        let [host1, host2] = &self.ends;
        [[host1, host2], [host2, host1]]
    }
}

/// An active fault of a wire
#[derive(Debug)]
#[must_use = "a fault lasts until it is healed"]
pub struct Rough<'a> {
    wire: &'a Wire,
    fault: Fault,
    counters: Counters,
}

/// Source of the counters
#[derive(Debug)]
enum Counters {
    /// The router's queues
    Netem,
    /// The counters of this table on the router
    Nft(String),
}

impl Rough<'_> {
    /// Returns the numbers of packets towards this end since the start of the fault
    pub fn towards(&self, end: &Host) -> Result<Counts> {
        let router = self.wire.router.namespace();
        match &self.counters {
            Counters::Netem => {
                let device = self.wire.router.leg_towards(end)?.device;
                let queues = json(router, &["tc", "-s", "-j", "qdisc", "show", "dev", &device])?;
                let of = |name: &str| {
                    queues[0][name]
                        .as_u64()
                        .with_context(|| format!("no {name}: {queues}"))
                };
                Ok(Counts {
                    dropped: of("drops")?,
                    // sch_netem counts a requeue for each packet that it puts at the front of its queue.
                    reordered: of("requeues")?,
                })
            }
            Counters::Nft(table) => {
                let listed = json(router, &["nft", "-j", "list", "counters", "table", "ip", table])?;
                let of = |what: &str| {
                    let name = format!("{what}-{}", end.name());
                    let objects = listed["nftables"].as_array();
                    let mut counters = objects.into_iter().flatten().map(|object| &object["counter"]);
                    let counter = counters.find(|counter| counter["name"] == name.as_str());
                    let packets = counter.and_then(|counter| counter["packets"].as_u64());
                    packets.with_context(|| format!("no counter {name}: {listed}"))
                };
                Ok(Counts {
                    dropped: of("dropped")?,
                    reordered: of("reordered")?,
                })
            }
        }
    }

    /// Removes the fault
    pub fn heal(self) -> Result<()> {
        self.fault.heal()
    }
}

/// Routes marked packets from the router to the detour and back, without the mark
fn long_way(lab: &mut Lab, router: &Host) -> Result<Host> {
    let detour = lab.router("detour")?;
    lab.link(router, &detour, ETHERNET)?;
    let gateway = detour.address_for(router)?;
    lab.link(router, &detour, ETHERNET)?;
    let back = router.address_for(&detour)?;
    let default = |host: &Host, by: Ipv4Addr, table: &str| {
        let line = ["route", "add", "default", "via", &by.to_string(), "table", table];
        host.namespace().ip(&line).map(drop)
    };
    default(router, gateway, MARK)?;
    default(&detour, back, "main")?;
    router
        .namespace()
        .ip(&["rule", "add", "fwmark", MARK, "lookup", MARK])?;
    for host in [router, &detour] {
        // Sources come by other ways than packets to them go.
        let devices = host.legs().into_iter().map(|leg| leg.device);
        for device in devices.chain(["all".to_owned()]) {
            host.namespace()
                .sysctl(&format!("ipv4/conf/{device}/rp_filter"), "0")?;
        }
    }
    Ok(detour)
}

fn has_netem(namespace: &Namespace) -> Result<bool> {
    let line = |action| ["tc", "qdisc", action, "dev", "lo", "root", "netem"];
    let is_supported = namespace.run(&line("add"))?.status.success();
    if is_supported {
        namespace.output(&line("del"))?;
    }
    Ok(is_supported)
}

/// A queue on a device, removed on drop
fn queue(namespace: &Namespace, device: &str, what: &[&str]) -> Result<Fault> {
    let line = |action: &str, what: &[&str]| {
        let head = ["tc", "qdisc", action, "dev", device, "root"];
        head.iter()
            .chain(what)
            .map(|word| (*word).to_owned())
            .collect::<Vec<_>>()
    };
    execute(namespace, &line("add", what))?;
    Ok(Fault {
        undo: vec![(namespace.clone(), line("del", &[]))],
    })
}

fn json(namespace: &Namespace, line: &[&str]) -> Result<serde_json::Value> {
    let text = namespace.output(line)?;
    serde_json::from_str(&text).with_context(|| format!("{line:?} printed {text:?}"))
}

/// Mark of packets for the detour, and its routing table
const MARK: &str = "100";

/// Delay of a packet behind another one, long enough to be overtaken
const DETOUR_RATE: &str = "200mbit";
