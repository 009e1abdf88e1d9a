//! Changes that other programs make on a host end the leases in time, also while weaved is frozen.

use std::slice;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use lab::backend;
use lab::judge::chatter::Protocol::Udp;
use lab::judge::pool::Shape;
use lab::topology::Lab;
use lab::wait::promised_or;
use nix::sys::signal::Signal;

use super::all_hold;
use super::pools::{WARM_ROUNDS, end_within};
use super::stage::{AFTER_AN_EVENT, SERVICES, Stage, WHEN_BUSY};
use super::ways::{forwarded, pass};

const WHILE_FROZEN: Duration = Duration::from_millis(250);
const WITHOUT_A_SIGN: Duration = Duration::from_secs(1);

/// One connection that is busy enough for the short leases, and that tells the end of a lease to a millisecond
const BUSY: Shape = Shape {
    connections: 1,
    interval: Duration::from_millis(1),
    ..Shape::slow(Udp)
};

/// A change that blocks the requests to a Service; its scripts have the variables of [`Stage::script`]
struct Change {
    name: &'static str,
    /// The position of its host among the members
    host: usize,
    sign: Sign,
    prepare: &'static str,
    make: &'static str,
    undo: &'static str,
}

/// The means by which weaved can know of a change
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Event,
    /// The prepared rules show that they can drop single connections without an event
    Rules,
    Nothing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Weaved {
    Running,
    Frozen,
}

const RULE: Change = Change {
    name: "rule of nftables",
    host: 0,
    sign: Sign::Event,
    prepare: "",
    make: "nft add rule inet judge step ip saddr $CLIENT drop",
    undo: "nft flush chain inet judge step",
};

const DELETED_ENTRIES: Change = Change {
    name: "conntrack -D",
    prepare: "nft add rule inet judge step ct state new drop",
    make: "conntrack -D --orig-dst $SERVICE",
    ..RULE
};

const CHANGES: [Change; 10] = [
    RULE,
    DELETED_ENTRIES,
    Change {
        name: "element of a set",
        prepare: "nft 'add set inet judge blocked { type ipv4_addr; }'
                  nft add rule inet judge step ip saddr @blocked drop",
        make: "nft add element inet judge blocked { $CLIENT }",
        undo: "nft 'flush chain inet judge step; delete set inet judge blocked'",
        ..RULE
    },
    // These two also close the sleeve, which would take over.
    Change {
        name: "rule against sent VXLAN",
        make: "nft add rule inet judge output udp dport 6783-6784 drop",
        undo: "nft flush chain inet judge output",
        ..RULE
    },
    Change {
        name: "rule against received VXLAN",
        host: 1,
        make: "nft add rule inet judge input udp dport 6783-6784 drop",
        undo: "nft flush chain inet judge input",
        ..RULE
    },
    Change {
        name: "route to the backend",
        make: "ip route add blackhole $SERVER",
        undo: "ip route delete blackhole $SERVER",
        ..RULE
    },
    Change {
        name: "route to the neighbor",
        make: "ip route add blackhole $FAR",
        undo: "ip route delete blackhole $FAR",
        ..RULE
    },
    Change {
        name: "member of an ipset",
        sign: Sign::Nothing,
        prepare: "ipset -exist create blocked hash:ip
                  iptables-nft -t mangle -A FORWARD -m set --match-set blocked src -j DROP",
        make: "ipset add blocked $CLIENT",
        undo: "iptables-nft -t mangle -F FORWARD; ipset flush blocked",
        ..RULE
    },
    Change {
        name: "expiring element",
        sign: Sign::Nothing,
        prepare: "nft 'add set inet judge allowed { type ipv4_addr; flags timeout; }'
                  nft add element inet judge allowed { $CLIENT timeout 1h }
                  nft add rule inet judge step ip daddr $SERVER ip saddr != @allowed drop",
        make: r#"nft "flush set inet judge allowed; add element inet judge allowed { $CLIENT timeout 1500ms }"
                 sleep 1.5"#,
        undo: "nft 'flush chain inet judge step; delete set inet judge allowed'",
        ..RULE
    },
    Change {
        name: "mark of a connection",
        sign: Sign::Rules,
        prepare: "nft add rule inet judge step ct mark 7 drop",
        make: "conntrack -U --orig-dst $SERVICE --mark 7",
        ..RULE
    },
];

const FIRST_LEGACY_RULE: Change = Change {
    name: "first rule of iptables-legacy",
    sign: Sign::Nothing,
    make: "iptables-legacy -t mangle -A FORWARD -s $CLIENT -j DROP",
    undo: "iptables-legacy -t mangle -F FORWARD",
    ..RULE
};

const FURTHER_LEGACY_RULE: Change = Change {
    name: "further rule of iptables-legacy",
    prepare: "iptables-legacy -t mangle -A FORWARD -s 192.0.2.1 -j DROP",
    ..FIRST_LEGACY_RULE
};

/// Blocks only while weaved cannot install them again
const DELETED_FLOWS: Change = Change {
    name: "ovs-dpctl del-flows",
    make: "ovs-dpctl del-flows weave",
    undo: "",
    ..RULE
};

pub(super) fn act(lab: &mut Lab) -> Result<()> {
    let stage = Stage::create(lab, true)?;
    let mut results = Vec::new();
    if backend::is_openvswitch() {
        results.push(stage.deleted_flow().context("ovs-dpctl del-flow"));
        results.push(stage.undergo(&DELETED_FLOWS, Weaved::Frozen));
    }
    for weaved in [Weaved::Running, Weaved::Frozen] {
        results.extend(CHANGES.iter().map(|change| stage.undergo(change, weaved)));
    }
    // A table of iptables-legacy stays for good, so these are the last.
    results.push(stage.undergo(&FIRST_LEGACY_RULE, Weaved::Running));
    for weaved in [Weaved::Running, Weaved::Frozen] {
        results.push(stage.undergo(&FURTHER_LEGACY_RULE, weaved));
    }
    all_hold(results)
}

impl Stage {
    /// The part of the changes that every run has
    pub(super) fn common_changes_of_others(&self) -> Result<()> {
        self.undergo(&DELETED_ENTRIES, Weaved::Running)?;
        self.undergo(&RULE, Weaved::Frozen)
    }

    fn undergo(&self, change: &Change, weaved: Weaved) -> Result<()> {
        let host = self.members()[change.host];
        let result = self.block_pools(change, weaved);
        let undone = self.script(host, change.undo);
        host.signal_weaved(Signal::SIGCONT)?;
        result
            .and(undone)
            .with_context(|| format!("{}, {weaved:?}", change.name))
    }

    fn block_pools(&self, change: &Change, weaved: Weaved) -> Result<()> {
        let host = self.members()[change.host];
        // On a busy machine, the paused connection would lose its entry, and a prepared rule may forbid a new one.
        for timeout in ["udp_timeout", "udp_timeout_stream"] {
            host.namespace()
                .sysctl(&format!("netfilter/nf_conntrack_{timeout}"), "600")?;
        }
        let mut pools = self.service_pools()?;
        let busy = self.pool(SERVICES[1].into(), BUSY)?;
        pass(&pools, 3)?;
        busy.set_paused(true);
        self.script(host, change.prepare)?;
        match change.sign {
            Sign::Event | Sign::Nothing => self.wait_skipped(&pools)?,
            Sign::Rules => pass(&pools, WARM_ROUNDS).map(drop)?,
        }
        busy.set_paused(false);
        busy.passes(300)?;
        pools.push(busy);
        if weaved == Weaved::Frozen {
            host.signal_weaved(Signal::SIGSTOP)?;
        }
        let limit = match (weaved, change.sign) {
            (Weaved::Frozen, _) => WHILE_FROZEN,
            (Weaved::Running, Sign::Event | Sign::Rules) => AFTER_AN_EVENT,
            (Weaved::Running, Sign::Nothing) => WITHOUT_A_SIGN,
        };
        self.script(host, change.make)?;
        end_within(pools, promised_or(limit, WHEN_BUSY))
    }

    /// weaved installs the flow again, so nothing is blocked; but each connection needs a new verdict
    fn deleted_flow(&self) -> Result<()> {
        let host = &self.sites[0].host;
        let shape = Shape {
            has_replies: false,
            ..Shape::slow(Udp)
        };
        let pool = self.pool(SERVICES[1].into(), shape)?;
        self.wait_skipped(slice::from_ref(&pool))?;
        let source = format!("src={}", self.sites[0].container.mac()?);
        let flows = host.sh("ovs-dpctl --more dump-flows weave")?;
        let flow = flows.lines().find(|flow| flow.contains(&source));
        let (id, _rest) = flow
            .and_then(|flow| flow.split_once(','))
            .context("the client has no flow")?;
        pool.drain()?;
        let before = forwarded(host)?;
        host.namespace().output(&["ovs-dpctl", "del-flow", "weave", id])?;
        std::thread::sleep(promised_or(AFTER_AN_EVENT, WHEN_BUSY));
        pool.last_round()?;
        let judged = forwarded(host)? - before;
        ensure!(
            judged >= shape.connections.into(),
            "only {judged} connections were judged again"
        );
        Ok(())
    }
}
