//! The kernel's counters of the ways that packets take through the nodes of weaved.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use lab::topology::Host;
use serde::{Deserialize, Serialize};

use crate::path::TAP;

/// Beginnings of the names of devices
const PORTS: &str = "vethwe";
const TUNNELS: &str = "vx";
const CARD: &str = "eth0";

/// Packets on both nodes
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counters {
    from_pods: f64,
    /// The part of them that has reached the switch
    switched: f64,
    on_cards: f64,
    on_tunnels: f64,
    on_sleeves: f64,
}

/// Shares of accelerated packets, from 0 to 1
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Shares {
    /// Packets of pods that have skipped the switch of their node
    pub(super) past_switch: f64,
    /// Packets on the cards that have skipped the kernel's VXLAN; none for traffic within a node
    pub(super) past_vxlan: Option<f64>,
}

/// Returns the rules that count what the ports of a node pass to its switch
///
/// This hook comes after the accelerator's, and before either kind of switch. The counters of the tunnels cannot
/// tell that: the lease of a hop skips them also for packets that the switch has judged.
pub(super) fn rules(node: &Host) -> Result<String> {
    let devices = node.namespace().devices()?;
    let ports = Vec::from_iter(devices.into_iter().filter(|name| name.starts_with(PORTS))).join(", ");
    Ok(format!(
        "table netdev bench {{ chain ports {{ type filter hook ingress devices = {{ {ports} }} priority 0; counter; }}; }}"
    ))
}

impl Counters {
    pub(super) fn read(nodes: &[Host; 2]) -> Result<Self> {
        let mut counters = Self::default();
        for node in nodes.each_ref().map(Host::namespace) {
            let table = node.output(&["nft", "list table netdev bench"])?;
            let switched = table
                .split_whitespace()
                .skip_while(|word| *word != "packets")
                .nth(1);
            counters.switched += switched.context("the ports have no counter")?.parse::<f64>()?;
            counters.add_devices(&node.enter(|| Ok(fs::read_to_string("/proc/thread-self/net/dev")?))?)?;
        }
        Ok(counters)
    }

    /// Returns the shares since an earlier reading; fails if the traffic has left the kernel
    pub(super) fn shares_since(self, earlier: Self) -> Result<Shares> {
        let from_pods = self.from_pods - earlier.from_pods;
        let on_cards = self.on_cards - earlier.on_cards;
        let on_sleeves = self.on_sleeves - earlier.on_sleeves;
        ensure!(
            on_sleeves * 100.0 < from_pods,
            "the sleeve has carried {on_sleeves} of {from_pods} packets"
        );
        let rest = |part: f64, all: f64| (1.0 - part / all).max(0.0);
        Ok(Shares {
            past_switch: rest(self.switched - earlier.switched, from_pods),
            // A packet between nodes passes two cards. Heartbeats and gossip are on the cards too, but not of pods.
            past_vxlan: (on_cards > from_pods)
                .then(|| rest(self.on_tunnels - earlier.on_tunnels, 2.0 * from_pods)),
        })
    }

    /// Adds the text of /proc/net/dev
    fn add_devices(&mut self, text: &str) -> Result<()> {
        for (name, columns) in text.lines().filter_map(|line| line.trim().split_once(':')) {
            let column = |at| {
                anyhow::Ok(
                    columns
                        .split_whitespace()
                        .nth(at)
                        .context("too few counters")?
                        .parse::<f64>()?,
                )
            };
            let received = column(1)?;
            let sent = column(9)?;
            match name {
                CARD => self.on_cards += received + sent,
                TAP => self.on_sleeves += received + sent,
                _ if name.starts_with(PORTS) => self.from_pods += received,
                _ if name.starts_with(TUNNELS) => self.on_tunnels += received + sent,
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(switched: f64, devices: &[(&str, u32)]) -> Result<Shares> {
        let mut counters = Counters {
            switched,
            ..Counters::default()
        };
        for (name, packets) in devices {
            counters.add_devices(&format!(
                " {name}: 7 {packets} 0 0 0 0 0 0 7 {packets} 0 0 0 0 0 0"
            ))?;
        }
        counters.shares_since(Counters::default())
    }

    #[test]
    fn skipping_the_tunnel_does_not_count_as_skipping_the_switch() {
        let shares = shares(100.0, &[("vethwepl1", 100), (CARD, 100), ("vxlan-6784", 25)]).unwrap();
        assert_eq!(shares.past_switch, 0.0);
        assert_eq!(shares.past_vxlan, Some(0.75));
    }

    #[test]
    fn traffic_in_the_sleeve_is_refused() {
        assert!(shares(100.0, &[("vethwepl1", 100), (CARD, 100), (TAP, 100)]).is_err());
    }
}
