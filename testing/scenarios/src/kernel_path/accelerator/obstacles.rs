//! Limits, quotas, queues, filters and programs of others see each packet, whether they or the accelerator came first.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result};
use lab::backend;
use lab::judge::chatter::Protocol::Udp;
use lab::judge::nft;
use lab::judge::path::carried;
use lab::judge::pool::{Pool, Shape};
use lab::judge::tcx::TcxCounter;
use lab::topology::{Host, Lab};
use lab::wait::{Look, PATIENCE, is_alone, only_promises, wait_for};
use serde_json::Value;

use self::Obstacle::{Filter, Program, Queue, Rule};
use super::all_hold;
use super::pools::WARM_ROUNDS;
use super::stage::{Part, SERVICES, Stage};
use super::ways::{counts_each, pass};

/// Address of the far container that the near host routes to it
const ROUTED: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 3);

/// Rounds of a slow pool in the second within which weaved notices an obstacle
const NOTICE_ROUNDS: u64 = 11;

/// Something on the near host that has to see each packet; none drops a packet of the test
#[derive(Debug, Clone, Copy)]
enum Obstacle<'a> {
    /// A hook, and the condition of a rule that drops
    Rule(&'a str, &'a str),
    /// A device and a direction
    Filter(&'a str, &'a str),
    /// A device and a direction
    Program(&'a str, &'a str),
    /// A device
    Queue(&'a str),
}

type Counter<'a> = Box<dyn Fn() -> Result<u64> + 'a>;

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let host = &stage.sites[0].host;
    // Filters mirror the packets to this device, which counts them.
    let sink = stage.spare.namespace();
    host.sh(&format!(
        "ip link add copies up type veth peer name sink netns {}",
        sink.name()
    ))?;
    sink.ip(&["link", "set", "sink", "up"])?;
    let port = stage.near_port()?;
    let tunnel = stage.near_tunnel()?;

    // Each with the words by which `check` names it, if it ends a shortcut
    let in_rules = Some("meters");
    let mut obstacles = vec![
        (
            Rule("forward", "limit rate over 100000/second burst 10000 packets"),
            in_rules,
        ),
        (Rule("forward", "quota over 1000 mbytes"), in_rules),
        (
            Rule(
                "output",
                "udp dport 6784 limit rate over 100000/second burst 10000 packets",
            ),
            in_rules,
        ),
        (Rule("input", "udp dport 6784 quota over 1000 mbytes"), in_rules),
        (Rule("input", "udp dport 6784 @th,416,16 9"), in_rules),
    ];
    for device in [port.as_str(), "eth0"] {
        obstacles.push((Filter(device, "ingress"), Some(device)));
        obstacles.extend(
            [
                Program(device, "ingress"),
                Program(device, "egress"),
                Queue(device),
            ]
            .map(|obstacle| (obstacle, None)),
        );
    }
    for device in [tunnel.as_str(), "weave"] {
        obstacles.push((Queue(device), Some(device)));
        for direction in ["ingress", "egress"] {
            obstacles.push((Filter(device, direction), Some(device)));
            obstacles.push((Program(device, direction), Some(device)));
        }
    }
    let to_service = [stage.pool(SERVICES[1].into(), Shape::slow(Udp))?];
    let meet = |(obstacle, name): (Obstacle<'_>, Option<&str>)| {
        let result = stage.meet(obstacle, name, &to_service);
        let removed = obstacle.remove(host);
        result.and(removed).with_context(|| format!("{obstacle:?}"))
    };
    all_hold(obstacles.into_iter().map(meet))?;
    stage.settings_hold_or_are_named(&tunnel, &to_service)?;
    stage.wait_skipped(&to_service)
}

impl Stage {
    /// A filter writes its class into the field of a packet in which the programs keep their own notes
    pub(super) fn classes_lose_nothing(&self) -> Result<()> {
        let host = &self.sites[0].host;
        // Before the traffic: while the kernel adds any queue to a device, it drops all that the device sends.
        host.sh("tc qdisc replace dev eth0 clsact")?;
        let pools = self.service_pools()?;
        self.wait_skipped(&pools)?;
        for class in ["2000", "3fff", "4001", "8001", "ffff"] {
            host.sh(&format!(
                "tc filter add dev eth0 ingress pref 77 u32 match u32 0 0 flowid 1:{class}"
            ))?;
            let passed = pass(&pools, 3);
            Filter("eth0", "ingress").remove(host)?;
            passed.context(class)?;
        }
        pools.iter().try_for_each(Pool::drain)
    }

    fn settings_hold_or_are_named(&self, tunnel: &str, pools: &[Pool]) -> Result<()> {
        let host = &self.sites[0].host;
        self.wait_skipped(pools)?;
        // The usual cure for a card that breaks VXLAN
        host.sh(&format!("ethtool -K {tunnel} tx-checksum-ip-generic off"))?;
        self.wait_reason("offload")?;
        pass(pools, NOTICE_ROUNDS)?;
        counts_each(pools, 2, || Part::Tunnel.packets(host))?;
        host.sh(&format!("ethtool -K {tunnel} tx-checksum-ip-generic on"))?;

        host.namespace().sysctl("netfilter/nf_conntrack_acct", "1")?;
        self.wait_reason("accounting")
    }

    fn meet(&self, obstacle: Obstacle<'_>, name: Option<&str>, to_service: &[Pool]) -> Result<()> {
        let host = &self.sites[0].host;
        self.wait_skipped(to_service).context("without it")?;
        // A bridge translates the packets to a Service without passing them through its own device.
        let routed;
        let pools = if name == Some("weave") && !backend::is_openvswitch() {
            routed = [self.routed_pool()?];
            pass(&routed, NOTICE_ROUNDS)?;
            &routed
        } else {
            to_service
        };
        let counter = obstacle.add(host)?;
        let is_honored = || {
            counts_each(pools, 1, &counter)?;
            name.map_or(Ok(()), |name| self.wait_reason(name))
        };
        pass(pools, NOTICE_ROUNDS)?;
        if !is_alone() {
            wait_for("weaved notices it", PATIENCE, || {
                counts_each(pools, 1, &counter).map(Look::Done)
            })?;
        }
        is_honored().context("added after the accelerator")?;
        if only_promises() {
            return Ok(());
        }

        host.restart_with(&["--accelerator=off"])?;
        host.restart_with(&["--accelerator=on"])?;
        pass(pools, WARM_ROUNDS)?;
        is_honored().context("added before the accelerator")
    }

    fn routed_pool(&self) -> Result<Pool> {
        let [near, far, _] = &self.sites;
        for devices in ["all", "weave"] {
            near.host
                .namespace()
                .sysctl(&format!("ipv4/conf/{devices}/send_redirects"), "0")?;
        }
        self.script(&near.host, &format!("ip route replace {ROUTED} via $SERVER"))?;
        far.container
            .namespace()
            .ip(&["address", "replace", &ROUTED.to_string(), "dev", "lo"])?;
        self.pool(
            ROUTED.into(),
            Shape {
                has_replies: false,
                ..Shape::slow(Udp)
            },
        )
    }
}

impl<'a> Obstacle<'a> {
    /// Returns the counter of the packets that it sees
    fn add(self, host: &'a Host) -> Result<Counter<'a>> {
        let namespace = host.namespace();
        Ok(match self {
            Rule(hook, condition) => {
                let table = format!(
                    "table inet other {{ counter seen {{}}; chain meters {{ type filter hook {hook} priority -10; \
                     ct direction reply return; meta l4proto udp counter name seen; {condition} drop; }}; }}"
                );
                nft::apply(namespace, &table)?;
                Box::new(|| nft::packets(namespace, "inet other", "seen"))
            }
            Filter(device, direction) => {
                host.sh(&format!(
                    "tc qdisc replace dev {device} clsact && tc filter add dev {device} {direction} pref 77 \
                     u32 match u32 0 0 action mirred egress mirror dev copies continue"
                ))?;
                Box::new(|| carried(namespace, "copies", "packets"))
            }
            Program(device, direction) => {
                let program = TcxCounter::attach(host, device, direction)?;
                Box::new(move || program.packets())
            }
            Queue(device) => {
                host.sh(&format!(
                    "tc qdisc add dev {device} root tbf rate 1gbit burst 1m limit 1m"
                ))?;
                Box::new(move || {
                    let queues = host.sh(&format!("tc -json -statistics qdisc show dev {device} root"))?;
                    serde_json::from_str::<Value>(&queues)?[0]["packets"]
                        .as_u64()
                        .context("no queue")
                })
            }
        })
    }

    fn remove(self, host: &Host) -> Result<()> {
        let command = match self {
            Rule(..) => "nft delete table inet other".to_owned(),
            Filter(device, direction) => format!("tc filter delete dev {device} {direction} pref 77"),
            Queue(device) => format!("tc qdisc delete dev {device} root"),
            // It has ended with its counter.
            Program(..) => return Ok(()),
        };
        host.sh(&command).map(drop)
    }
}
