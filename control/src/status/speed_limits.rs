//! The causes that limit the measured speed between two hosts.

use api::{Connection, PeerRef, PerfLimit, PerfLimitKind, Speed};
use model::{IfName, PathKind};
use serde::{Deserialize, Serialize};

/// Share of the underlay's speed from which nothing else matters, in percent; headers alone take 4
const AS_FAST: u64 = 85;

/// Difference between two MTUs that no encapsulation explains
const MTU_GAP: u32 = 200;

/// Retransmissions that slow a stream, in a million segments
const LOSSY: u32 = 10_000;

/// The device by which a host reaches the other one
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// Its name
    pub device: IfName,
    /// Its MTU
    pub mtu: u32,
    /// Offloads for streams that it has but that are off, as `ethtool` names them
    pub turned_off: Vec<String>,
    /// It splits TCP into segments, but not within VXLAN
    pub splits_no_tunnels: bool,
}

/// A measurement, and the state after it
#[derive(Debug)]
pub struct SpeedFacts<'a> {
    /// Speed between containers
    pub overlay: Speed,
    /// Speed between the hosts
    pub underlay: Option<Speed>,
    /// Connection to the other host; none if frames are relayed
    pub connection: Option<&'a Connection>,
    /// MTU of this host's containers
    pub overlay_mtu: u16,
    /// Devices of both hosts, as far as they are known
    pub cards: Vec<(PeerRef, Card)>,
}

impl SpeedFacts<'_> {
    /// Returns the causes; there is none only if the underlay is unknown
    pub fn limits(&self) -> Vec<PerfLimit> {
        let limit = |kind, message| PerfLimit { kind, message };
        let share = self.underlay.map(|underlay| {
            let percent = |part: u64, whole: u64| part.saturating_mul(100) / whole.max(1);
            percent(self.overlay.sent_bits_per_s, underlay.sent_bits_per_s).min(percent(
                self.overlay.received_bits_per_s,
                underlay.received_bits_per_s,
            ))
        });
        let loss = self.loss().map(|text| limit(PerfLimitKind::Loss, text));
        if let Some(share @ AS_FAST..) = share {
            let text = format!("containers have {share}% of the speed between the hosts");
            let underlay = limit(PerfLimitKind::Underlay, text);
            return std::iter::once(underlay).chain(loss).collect();
        }
        let mut limits = Vec::from_iter(self.path().map(|text| limit(PerfLimitKind::Path, text)));
        limits.extend(self.mtu().map(|text| limit(PerfLimitKind::Mtu, text)));
        limits.extend(self.offloads().map(|text| limit(PerfLimitKind::Offloads, text)));
        limits.extend(loss);
        if let Some(share) = share.filter(|_share| limits.is_empty()) {
            let text = format!(
                "containers have {share}% of the speed between the hosts, and no setting explains that: one stream \
                 probably fills a CPU"
            );
            limits.push(limit(PerfLimitKind::Cpu, text));
        }
        limits
    }

    fn path(&self) -> Option<String> {
        let Some(connection) = self.connection.filter(|it| it.path.is_some()) else {
            return Some("frames pass another host; weavectl status peers names the cause".to_owned());
        };
        let reason = match connection.encrypted {
            Some(true) => "they are encrypted; see --trusted-subnets",
            Some(false) | None => connection.reason.as_deref().unwrap_or("fastdp is off"),
        };
        (connection.path == Some(PathKind::Sleeve))
            .then(|| format!("frames take the sleeve, and not the kernel: {reason}"))
    }

    fn mtu(&self) -> Option<String> {
        let own = u32::from(self.overlay_mtu);
        let path = u32::from(self.connection?.mtu?);
        if path + MTU_GAP < own {
            return Some(format!(
                "the path carries only {path} bytes, and containers have an MTU of {own}; raise the MTU of the underlay"
            ));
        }
        let [(_, one), (_, other)] = &self.cards[..] else {
            return None;
        };
        let cards = one.mtu.min(other.mtu);
        (own + MTU_GAP < cards).then(|| {
            format!("containers have an MTU of {own}, and the devices of both hosts of {cards}; see --mtu")
        })
    }

    fn offloads(&self) -> impl Iterator<Item = String> {
        let is_vxlan = self
            .connection
            .is_some_and(|it| it.path == Some(PathKind::Fastdp));
        self.cards.iter().filter_map(move |(host, card)| {
            let (host, device) = (&host.nickname, &card.device);
            let switches: String = card.turned_off.iter().map(|name| format!(" {name} on")).collect();
            if !switches.is_empty() {
                return Some(format!(
                    "{device} of {host} has offloads turned off; unless they are broken, run there: ethtool -K \
                     {device}{switches}"
                ));
            }
            (is_vxlan && card.splits_no_tunnels)
                .then(|| format!("{device} of {host} cannot split VXLAN into segments, so the CPU does"))
        })
    }

    fn loss(&self) -> Option<String> {
        let percent = |speed: Speed| f64::from(speed.retransmitted_ppm) / 1e4;
        let hosts = self
            .underlay
            .map(|speed| format!(", and {:.1}% between the hosts", percent(speed)));
        (self.overlay.retransmitted_ppm >= LOSSY).then(|| {
            format!(
                "TCP sent {:.1}% again between containers{}; weavectl ping measures the loss without a load",
                percent(self.overlay),
                hosts.unwrap_or_default()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use PerfLimitKind::{Cpu, Loss, Mtu, Offloads, Path, Underlay};
    use serde_json::json;

    use super::*;

    const fn speed(bits_per_s: u64) -> Speed {
        Speed {
            rtt_us: 100,
            sent_bits_per_s: bits_per_s,
            received_bits_per_s: bits_per_s,
            retransmitted_ppm: 0,
        }
    }

    /// Returns the limits of half the underlay's speed, after a change of ordinary facts
    fn limits(path: &str, mtu: u16, change: impl FnOnce(&mut SpeedFacts<'_>)) -> Vec<PerfLimitKind> {
        let connection =
            json!({"outbound": true, "address": "h2", "state": "established", "path": path, "mtu": mtu});
        let connection = serde_json::from_value(connection).unwrap();
        let host = serde_json::from_value(json!({"name": "7a:00:00:00:00:02", "nickname": "h2"})).unwrap();
        let card = Card {
            device: "eth0".parse().unwrap(),
            mtu: 1500,
            turned_off: Vec::new(),
            splits_no_tunnels: false,
        };
        let mut facts = SpeedFacts {
            overlay: speed(500),
            underlay: Some(speed(1000)),
            connection: Some(&connection),
            overlay_mtu: 1450,
            cards: vec![(host, card); 2],
        };
        change(&mut facts);
        facts.limits().into_iter().map(|limit| limit.kind).collect()
    }

    #[test]
    fn underlay_is_the_limit_only_if_both_directions_reach_it() {
        assert_eq!(limits("sleeve", 1438, |it| it.overlay = speed(850)), [Underlay]);
        assert_eq!(limits("fastdp", 1450, |it| it.overlay = speed(849)), [Cpu]);
        assert_eq!(
            limits("fastdp", 1450, |it| it.overlay.sent_bits_per_s = 999),
            [Cpu]
        );
        assert_eq!(limits("fastdp", 1450, |it| it.underlay = None), []);
    }

    #[test]
    fn names_each_cause() {
        assert_eq!(limits("sleeve", 1438, |_| {}), [Path]);
        assert_eq!(limits("fastdp", 1450, |it| it.connection = None), [Path]);
        assert_eq!(limits("fastdp", 1200, |_| {}), [Mtu]);
        assert_eq!(limits("fastdp", 1450, |it| it.cards[0].1.mtu = 9000), [Cpu]);
        let jumbo = |it: &mut SpeedFacts<'_>| it.cards.iter_mut().for_each(|(_, card)| card.mtu = 9000);
        assert_eq!(limits("fastdp", 1450, jumbo), [Mtu]);
        let old_card = |it: &mut SpeedFacts<'_>| it.cards[1].1.splits_no_tunnels = true;
        assert_eq!(limits("fastdp", 1450, old_card), [Offloads]);
        assert_eq!(limits("sleeve", 1438, old_card), [Path]);
        assert_eq!(
            limits("fastdp", 1450, |it| it.overlay.retransmitted_ppm = LOSSY),
            [Loss]
        );
    }
}
