//! Tables of nftables that exist because of the rules of others. Each is separate, since a kernel may lack its modules.

use std::net::Ipv6Addr;

use model::{IfName, Mac};

use super::probe::STATION;
use crate::nft;
use crate::subprocess::SubprocessError;

/// Priority before all usual ones
const FIRST: i32 = -1000;
/// Priority before connection tracking
const RAW: i32 = -300;
/// Earliest priority that the kernel permits for NAT
const FIRST_NAT: i32 = -199;

/// Purpose of a table
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    NoNat,
    NoTrack,
    Ipv6,
    Trace,
}

impl Purpose {
    pub(super) const ALL: [Self; 4] = [Self::NoNat, Self::NoTrack, Self::Ipv6, Self::Trace];

    /// Returns the name of the table
    pub(super) fn table(self, device: &IfName) -> String {
        let suffix = match self {
            Self::NoNat => "nonat",
            Self::NoTrack => "notrack",
            Self::Ipv6 => "ipv6",
            Self::Trace => "trace",
        };
        format!("{device}-{suffix}")
    }
}

/// Replaces the content of a table; removes the table if there is none
pub(super) async fn write(table: &str, content: Option<&str>) -> Result<(), SubprocessError> {
    let new = content
        .map(|content| format!("table inet {table} {{\n{content}}}\n"))
        .unwrap_or_default();
    nft::apply(&format!(
        "table inet {table} {{}}\ndelete table inet {table}\n{new}"
    ))
    .await
}

/// Returns true if a listing has the rules of this content
///
/// Each version of `nft` prints rules in its own way, so their comments identify them.
pub(super) fn is_intact(listing: &str, content: &str) -> bool {
    fn comments(text: &str) -> impl Iterator<Item = Option<&str>> {
        text.split("comment \"")
            .skip(1)
            .map(|rest| rest.split('"').next())
    }
    comments(listing).eq(comments(content))
}

/// Returns rules that keep NAT of others from frames between ports of the bridge, whose own address is `mac`
///
/// The first translation of a connection is final, and these translate each address to itself. Packets that a container
/// sends to its gateway are translated as before, and so are their replies, which `notrack` would break.
pub(super) fn no_nat(device: &IfName, mac: Mac) -> String {
    let both = |condition: &str, statement: &str, field: &str| {
        [("ipv4", "ip"), ("ipv6", "ip6")].map(|(protocol, family)| {
            format!("{condition} meta nfproto {protocol} {statement} {family} to {family} {field}")
        })
    };
    let arriving = format!("iifname \"{device}\" ether daddr != {mac}");
    // In this hook, only routed packets have an input device.
    let leaving = format!("oifname \"{device}\" meta iif 0 ct status & dnat == 0 fib saddr type != local");
    chain("nat", "prerouting", FIRST_NAT, &both(&arriving, "dnat", "daddr"))
        + &chain("nat", "postrouting", FIRST_NAT, &both(&leaving, "snat", "saddr"))
}

/// Returns rules that keep this host's VXLAN packets out of the connection table: each flow has another source port
pub(super) fn no_track(port: u16) -> String {
    let arriving = format!("udp dport {port} fib daddr type local notrack");
    let leaving = format!("udp dport {port} notrack");
    chain("filter", "prerouting", RAW, &[arriving]) + &chain("filter", "output", RAW, &[leaving])
}

/// Returns rules that record some sources of IPv6 traffic, but not the announcements that every interface sends
///
/// The kernel reports the end of a quota like a change of rules, so nothing has to poll the set.
pub(super) fn ipv6_use(device: &IfName) -> String {
    let record = "update @sources { ip6 saddr } quota name \"first\"";
    let rules = [
        "ip6 daddr != ff00::/8",
        "ip6 saddr != :: icmpv6 type nd-neighbor-solicit",
    ]
    .map(|traffic| format!("{traffic} iifname \"{device}\" ether saddr != {STATION} {record}"));
    let set = "set sources { type ipv6_addr; flags dynamic, timeout; timeout 10m; size 8; }";
    format!(
        "quota first {{ over 1 bytes }}\n{set}\n{}",
        chain("filter", "prerouting", FIRST, &rules)
    )
}

/// Returns the addresses that the rules of [`ipv6_use`] recorded
pub(super) async fn ipv6_sources(table: &str) -> Result<Vec<Ipv6Addr>, SubprocessError> {
    let listing = nft::run(&["list", "set", "inet", table, "sources"], "").await?;
    Ok(listing
        .split_whitespace()
        .filter_map(|word| word.trim_end_matches(',').parse().ok())
        .collect())
}

/// Returns rules with which the kernel reports the way of probes
pub(super) fn trace() -> String {
    chain(
        "filter",
        "prerouting",
        FIRST,
        &[format!("ether saddr {STATION} meta nftrace set 1")],
    )
}

fn chain(kind: &str, hook: &str, priority: i32, rules: &[String]) -> String {
    let line = |rule: &String| {
        format!(
            "{rule} comment \"{:.8}\"\n",
            blake3::hash(rule.as_bytes()).to_hex().as_str()
        )
    };
    let rules: String = rules.iter().map(line).collect();
    format!("chain {hook} {{\ntype {kind} hook {hook} priority {priority};\n{rules}}}\n")
}
