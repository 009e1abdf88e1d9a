//! Packet filter rules as an nftables table that belongs to weaved, written in one transaction.

use std::fmt::Write as _;

use model::IfName;

use super::policy::{Device, Rule, Traffic, Verdict};
use super::ports::{DOMAIN_PORT, Ports};
use super::{TunnelSources, tunnel_guard};
use crate::nft::{self, Family};
use crate::subprocess::SubprocessError;

/// Writes the table; returns its listing, unless another program changed it at the same time
pub(super) async fn apply(
    device: &IfName,
    ports: Ports,
    [input, forward]: [&[Rule]; 2],
    tunnels: Option<&TunnelSources>,
) -> Result<Option<String>, SubprocessError> {
    let script = script(device, ports, [input, forward], tunnels);
    nft::apply(&script).await?;
    let listed = table(device).await?;
    Ok(listed.filter(|listed| count(listed) == count(&script)))
}

/// Returns the number of rules in a table
fn count(text: &str) -> usize {
    let is_rule = |line: &&str| line.ends_with(" accept") || line.ends_with(" drop");
    text.lines().filter(is_rule).count()
}

/// Returns the listing of the table; none if it does not exist
pub(super) async fn table(device: &IfName) -> Result<Option<String>, SubprocessError> {
    nft::table(Family::Inet, device).await
}

/// Removes the table, if it exists
pub(super) async fn remove(device: &IfName) -> Result<(), SubprocessError> {
    // A host without nftables has no table.
    if matches!(table(device).await, Ok(Some(_))) {
        nft::apply(&removal(device)).await?;
    }
    Ok(())
}

fn removal(device: &IfName) -> String {
    format!("table inet {device} {{}}\ndelete table inet {device}\n")
}

/// Returns the script for a table that precedes the rules of others, which may accept packets that it drops
fn script(
    device: &IfName,
    ports: Ports,
    [input, forward]: [&[Rule]; 2],
    tunnels: Option<&TunnelSources>,
) -> String {
    let mut script = removal(device);
    let _infallible = writeln!(script, "table inet {device} {{");
    script.extend(tunnels.map(tunnel_guard::chains));
    let tunnels = tunnels.map(|sources| tunnel_guard::rules(ports.vxlan, sources));
    // Of a container's packets, whatever their source address
    let (of_devices, others) = input.split_at(input.partition_point(|rule| rule.ingress != Device::Any));
    let lines =
        |rules: &[Rule]| -> Vec<String> { rules.iter().flat_map(|rule| lines(rule, ports)).collect() };
    let input = [lines(of_devices), tunnels.unwrap_or_default(), lines(others)].concat();
    for (hook, lines) in [("input", input), ("forward", lines(forward))] {
        let _infallible = writeln!(
            script,
            "\tchain {hook} {{\n\t\ttype filter hook {hook} priority -10; policy accept;"
        );
        for line in lines {
            let _infallible = writeln!(script, "\t\t{line}");
        }
        script.push_str("\t}\n");
    }
    script.push_str("}\n");
    script
}

fn lines(rule: &Rule, ports: Ports) -> Vec<String> {
    let mut matches = String::new();
    for (word, device) in [("iifname", &rule.ingress), ("oifname", &rule.egress)] {
        let _infallible = match device {
            Device::Any => Ok(()),
            Device::Is(device) => write!(matches, "{word} \"{device}\" "),
            Device::Not(device) => write!(matches, "{word} != \"{device}\" "),
        };
    }
    let family = |is_ipv4| if is_ipv4 { "ip" } else { "ip6" };
    if let Some(network) = rule.from {
        let _infallible = write!(matches, "{} saddr {network} ", family(network.is_ipv4()));
    }
    if let Some(address) = rule.to {
        let _infallible = write!(matches, "{} daddr {address} ", family(address.is_ipv4()));
    }
    let verdict = match rule.verdict {
        // The verdict ends only this table; a later one may still drop the packet.
        Verdict::Accept | Verdict::Pass => "accept",
        Verdict::Drop => "drop",
    };
    let Ports { control, vxlan, .. } = ports;
    match rule.traffic {
        Traffic::All => vec![format!("{matches}{verdict}")],
        Traffic::Replies => vec![format!("{matches}ct state established,related {verdict}")],
        Traffic::Dns => vec![
            format!("{matches}tcp dport {DOMAIN_PORT} {verdict}"),
            format!("{matches}udp dport {DOMAIN_PORT} {verdict}"),
        ],
        Traffic::Ports | Traffic::HostPorts => {
            let tcp = ports.tcp(rule.traffic).into_iter();
            let tcp = tcp.map(|port| format!("{matches}tcp dport {port} {verdict}"));
            let udp = format!("{matches}udp dport {{ {control}, {vxlan} }} {verdict}");
            tcp.chain([udp]).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::policy::{HostState, tests::container_side};
    use super::super::{policy, ports::PORTS};
    use super::*;

    #[test]
    fn writes_each_rule() {
        let (device, container_side) = ("weave".parse().unwrap(), container_side());
        let to = ["192.168.7.0/24".parse().unwrap()].into_iter().collect();
        let host = HostState {
            device: &device,
            container_side: &container_side,
            exposed: Some(&to),
        };
        let script = script(
            &device,
            PORTS,
            [&policy::input(&host), &policy::forward(&host, false)],
            None,
        );
        let lines: Vec<&str> = script.lines().map(str::trim).collect();
        for line in [
            "iifname \"weave\" tcp dport 6783 drop",
            "iifname \"docker0\" udp dport { 6783, 6784 } drop",
            "iifname \"docker0\" tcp dport 6782 drop",
            "ip daddr 10.32.0.1 tcp dport 6783 drop",
            "ip saddr 10.40.5.0/24 tcp dport 6783 accept",
            "ip6 saddr fd00::/64 tcp dport 6783 drop",
            "iifname \"docker0\" oifname != \"docker0\" tcp dport 6783 drop",
            "iifname != \"weave\" oifname \"weave\" ct state established,related accept",
            "iifname != \"weave\" oifname \"weave\" ip saddr 192.168.7.0/24 accept",
            "iifname \"docker0\" oifname \"weave\" drop",
            "iifname != \"weave\" oifname \"weave\" drop",
            "iifname \"weave\" oifname != \"weave\" accept",
        ] {
            assert_eq!(
                lines.iter().filter(|found| **found == line).count(),
                1,
                "{line}\n{script}"
            );
        }
    }

    #[test]
    fn accepts_tunnels_after_rules_for_devices_of_containers() {
        let (device, container_side) = ("weave".parse().unwrap(), container_side());
        let host = HostState {
            device: &device,
            container_side: &container_side,
            exposed: None,
        };
        let sources = [("192.0.2.2".parse().unwrap(), model::Vni::truncated(5))].into();
        let script = script(&device, PORTS, [&policy::input(&host), &[]], Some(&sources));
        let at = |wanted: &str| script.lines().position(|line| line.contains(wanted)).unwrap();
        assert!(at("iifname \"docker0\" udp") < at("192.0.2.2 : jump"));
        assert!(at("udp dport 6784 counter drop") < at("ip daddr 10.32.0.1"));
    }
}
