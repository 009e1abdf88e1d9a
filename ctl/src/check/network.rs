//! Checks of the network as this host sees it: packet filters, addresses, names, drops.

use std::net::SocketAddr;

use api::{Datapath, DropReason, PacketFilter, PasswordState, PeerRef, ProblemKind, StatusReport};
use options::{DEFAULT_RANGE, LOCAL_DNS};

use super::facts::device;
use super::forward_chains::DroppingChain;
use super::{Check, Facts};
use crate::text::units::duration;

/// Number of returned frames that a change of routes may cause
const SOME_RETURNED: u64 = 100;

/// Broadcast frames per second that count as a storm
const STORM: u64 = 1000;

/// Time for which a repair is reported, in seconds
const RECENT: u64 = 600;

/// Share of the connection tracking table above which it may be full soon, in percent
const FULL: u64 = 90;

pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let mut checks = vec![
        ip_forward(facts),
        rp_filter(facts),
        conntrack(facts),
        bridge_netfilter(facts),
        forward(facts),
    ];
    if let Some(status) = &facts.status {
        checks.extend([
            packet_filter(status),
            upcalls(status),
            looped(facts, status),
            range(status),
            leases(status),
            dns(status),
            password(status),
        ]);
        checks.extend(facts.resolvers.iter().map(resolver));
        checks.extend(repairs(status));
        checks.extend(problems(status));
    } else {
        checks.extend(before_launch(facts));
    }
    checks
}

fn ip_forward(facts: &Facts) -> Check {
    let id = "ip_forward";
    match (facts.ip_forward, is_exposed(facts)) {
        (Some(false), true) => Check::failed(
            id,
            "this host is exposed, but forwards no packets: sysctl -w net.ipv4.ip_forward=1",
        ),
        (Some(true), _) => Check::ok(id, "this host forwards packets"),
        (Some(false) | None, _) => Check::skipped(id, "only needed by weavectl expose"),
    }
}

fn rp_filter(facts: &Facts) -> Check {
    match facts.dropped_by_rp_filter {
        0 => Check::ok("rp_filter", "reverse path filters dropped no packet"),
        count => Check::warning(
            "rp_filter",
            format!(
                "reverse path filters dropped {count} packets since the start of the host; if traffic of other hosts is \
                 among them: sysctl -w net.ipv4.conf.all.rp_filter=2"
            ),
        ),
    }
}

fn conntrack(facts: &Facts) -> Check {
    let id = "conntrack";
    let cure = "raise net.netfilter.nf_conntrack_max with sysctl";
    match facts.conntrack {
        None => Check::skipped(id, "connections are not tracked"),
        Some((count, max)) if count.saturating_mul(100) >= max.saturating_mul(FULL) => Check::failed(
            id,
            format!("{count} of {max} tracked connections, so new ones are dropped: {cure}"),
        ),
        Some((_, max)) if facts.conntrack_dropped > 0 => Check::warning(
            id,
            format!(
                "{} connections were dropped earlier, because {max} were tracked: {cure}",
                facts.conntrack_dropped
            ),
        ),
        Some((count, max)) => Check::ok(id, format!("{count} of {max} tracked connections")),
    }
}

fn bridge_netfilter(facts: &Facts) -> Check {
    let id = "br_netfilter";
    match filters_frames(facts) {
        true => Check::ok(
            id,
            "iptables sees the frames of containers; weaved keeps a rule that accepts them",
        ),
        false => Check::ok(id, "iptables does not see the frames of containers"),
    }
}

/// Returns true if frames between containers pass the forward hook, or would after a launch
fn filters_frames(facts: &Facts) -> bool {
    let is_bridge = facts.status.as_ref().map_or(!facts.has_openvswitch, |status| {
        matches!(status.datapath, Datapath::Bridge { .. })
    });
    is_bridge && facts.bridge_calls_iptables == Some(true)
}

fn is_exposed(facts: &Facts) -> bool {
    let host = facts.status.as_ref().and_then(|status| status.host.as_ref());
    host.is_some_and(|host| !host.exposed.is_empty())
}

fn forward(facts: &Facts) -> Check {
    let id = "forward";
    let Some(chains) = &facts.forward_chains else {
        return Check::skipped(id, "cannot read the packet filter; run as root");
    };
    match chains.iter().max() {
        None => Check::ok(id, "no chain drops the packets of containers by default"),
        Some(_) if !filters_frames(facts) && !is_exposed(facts) => {
            Check::ok(id, "packets of containers do not pass the forward chains")
        }
        Some(DroppingChain::Iptables(program)) => Check::ok(
            id,
            format!("FORWARD of {program} drops by default; weaved adds rules for containers"),
        ),
        Some(DroppingChain::Nftables(chain)) => Check::warning(
            id,
            format!(
                "the chain {chain} of nftables drops packets of containers by default: nft insert rule {chain} \
                 iifname {} accept",
                device(facts.status.as_ref())
            ),
        ),
    }
}

fn packet_filter(status: &StatusReport) -> Check {
    let id = "packet_filter";
    let Some(host) = &status.host else {
        return Check::skipped(id, "unknown to this version of weaved");
    };
    match (&host.filter_error, host.filter) {
        (Some(error), _) => Check::failed(id, format!("the rules of weaved are missing: {error}")),
        (None, PacketFilter::None) => Check::warning(
            id,
            "neither nftables nor iptables protects the ports of weaved: install one",
        ),
        (None, PacketFilter::Nftables | PacketFilter::Iptables) => {
            Check::ok(id, "the rules of weaved are in place")
        }
    }
}

fn upcalls(status: &StatusReport) -> Check {
    let id = "upcalls";
    let limited = status
        .drops
        .get(&DropReason::SwitchRateLimited)
        .copied()
        .unwrap_or(0);
    match &status.datapath {
        Datapath::Fastdp { stats, .. } if stats.lost > 0 || limited > 0 => Check::warning(
            id,
            format!(
                "{} packets of new flows were lost and {limited} limited: a container uses very many MAC addresses; \
                 find it with weavectl top",
                stats.lost
            ),
        ),
        Datapath::Fastdp { .. } => Check::ok(id, "no packet of a new flow was lost"),
        Datapath::Bridge { .. } => Check::skipped(id, "only with Open vSwitch"),
    }
}

/// Judges the signs of a loop: a broadcast storm, or frames that come back to their port or host
fn looped(facts: &Facts, status: &StatusReport) -> Check {
    let id = "loop";
    let count = |reason| status.drops.get(&reason).copied().unwrap_or(0);
    let returned = count(DropReason::SwitchOwnSource) + count(DropReason::SwitchSamePort);
    let sign = match (facts.broadcast_rate, returned, &status.datapath) {
        (Some(rate @ STORM..), ..) => format!("{rate} broadcast frames per second"),
        (_, SOME_RETURNED.., _) => format!("{returned} frames came back and were dropped"),
        (.., Datapath::Fastdp { .. }) => return Check::ok(id, "no broadcast storm, and no frames come back"),
        (.., Datapath::Bridge { .. }) => {
            return Check::skipped(id, "only with Open vSwitch; see weavectl top");
        }
    };
    Check::warning(
        id,
        format!("{sign}: a bridge in a container may form a loop; find it with weavectl top, and remove it"),
    )
}

fn range(status: &StatusReport) -> Check {
    let id = "address_range";
    let kinds = [
        ProblemKind::AddressRange,
        ProblemKind::LocalNetwork,
        ProblemKind::AddressVoters,
    ];
    let problem = status
        .problems
        .iter()
        .find(|problem| kinds.contains(&problem.kind));
    match (problem, &status.ipam) {
        (Some(problem), _) => Check::failed(id, format!("{}: {}", problem.subject, problem.message)),
        (None, Some(ipam)) => match &ipam.why {
            Some(reason) => Check::warning(id, format!("{}: {reason}", ipam.state)),
            None => Check::ok(id, format!("addresses of {} are allocated", ipam.range)),
        },
        (None, None) => Check::skipped(id, "address allocation is disabled"),
    }
}

/// Judges the hosts whose leases are running out
fn leases(status: &StatusReport) -> Check {
    let id = "leases";
    let Some(ipam) = &status.ipam else {
        return Check::skipped(id, "address allocation is disabled");
    };
    let Some(PeerRef { nickname, .. }) = ipam.unreachable().next() else {
        return Check::ok(id, "all owners of addresses are reachable");
    };
    let text = format!(
        "is unreachable, and keeps its addresses until its lease ends: start weaved there, or if the host is \
         gone, run weavectl rmpeer {nickname}"
    );
    Check::warning(id, text).of(nickname.as_str())
}

/// Judges the default options of a launch
fn before_launch(facts: &Facts) -> [Check; 2] {
    let range = match &facts.overlapping_route {
        None => Check::ok(
            "address_range",
            format!("no route overlaps the default range {DEFAULT_RANGE}"),
        ),
        Some((network, device)) => Check::warning(
            "address_range",
            format!(
                "the default range {DEFAULT_RANGE} overlaps the route to {network} via {device}: launch all hosts with \
                 another --ipalloc-range"
            ),
        ),
    };
    let dns = match facts.is_dns_port_taken {
        false => Check::ok("dns", format!("{LOCAL_DNS} is available")),
        true => Check::failed(
            "dns",
            format!("another program uses {LOCAL_DNS}: end it, or launch with --dns-listen-address"),
        ),
    };
    [range, dns]
}

fn resolver(&(server, responds): &(SocketAddr, bool)) -> Check {
    let check = match responds {
        true => Check::ok("dns_upstream", "responds to queries"),
        false => Check::warning(
            "dns_upstream",
            "does not respond: correct /etc/resolv.conf, or launch with --dns-upstream",
        ),
    };
    check.of(server.to_string())
}

fn dns(status: &StatusReport) -> Check {
    let id = "dns";
    let problem = status
        .problems
        .iter()
        .find(|problem| problem.kind == ProblemKind::DnsAddress);
    match (&status.dns, problem) {
        (None, _) => Check::skipped(id, "the DNS server is disabled (--no-dns)"),
        (Some(_), Some(problem)) => Check::failed(id, format!("{}: {}", problem.subject, problem.message)),
        (Some(dns), None) if dns.listening.is_empty() => Check::failed(
            id,
            "the DNS server listens on no address; see weavectl launch --dns-listen-address",
        ),
        (Some(dns), None) if dns.upstream.is_empty() => Check::warning(
            id,
            "no server for names outside the network; set one with --dns-upstream",
        ),
        (Some(dns), None) => Check::ok(id, format!("listening on {}", dns.listening.join(", "))),
    }
}

fn password(status: &StatusReport) -> Check {
    let id = "password";
    match (status.security.password, status.security.weak_password) {
        (PasswordState::Open, _) => Check::warning(
            id,
            "the network has no password: every host that reaches this one can join; see weavectl genkey",
        ),
        (PasswordState::Set | PasswordState::Rotating, true) => {
            Check::warning(id, "the password is easy to guess; replace it: weavectl genkey")
        }
        (PasswordState::Set | PasswordState::Rotating, false) => Check::ok(id, "the network has a password"),
    }
}

/// Returns a warning for each recent repair, which may explain a short outage
fn repairs(status: &StatusReport) -> impl Iterator<Item = Check> {
    let recent = status
        .latest_repairs
        .iter()
        .filter(|repair| repair.age_s < RECENT);
    recent.map(|repair| {
        Check::warning(
            "repair",
            format!(
                "{}; repaired {} ago: if this repeats, stop the program that makes the change",
                repair.message,
                duration(repair.age_s)
            ),
        )
    })
}

/// Returns a failure for each problem that no other check covers
fn problems(status: &StatusReport) -> impl Iterator<Item = Check> {
    let is_uncovered = |kind| {
        matches!(
            kind,
            ProblemKind::Switch | ProblemKind::Tap | ProblemKind::Container | ProblemKind::Unknown
        )
    };
    let problems = status
        .problems
        .iter()
        .filter(move |problem| is_uncovered(problem.kind));
    problems.map(|problem| Check::failed("device", problem.message.clone()).of(problem.subject.clone()))
}
