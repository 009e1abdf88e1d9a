//! Rules that keep ICMP messages about the network's packets from changing routes, and from leaving the network.

use api::PortProtocol::Udp;
use model::{IfName, Mac};

use super::policy::HostState;
use crate::tables::rule::{DESTINATION_MAC, DROP, INPUT_DEVICE, Ip, OUTPUT_DEVICE, Rule, Statement, to_port};

/// TTL of the copies that Open vSwitch makes of frames that are too long for their path
const LENGTH_CHECK_TTL: u8 = 1;

/// Returns the rules for packets of this host
pub(super) fn output(host: &HostState<'_>, vxlan_port: u16, is_bridge: bool) -> Vec<Rule> {
    let mut rules = Vec::new();
    for ip in Ip::ALL {
        if host.exposed.is_some() {
            // A container would follow a redirect for five minutes, whatever becomes of the host's route. No sysctl
            // stops them on one device alone.
            let is_redirect = ip.icmp_type().is(&ip.either(5, 137));
            rules.push(vec![is_redirect, OUTPUT_DEVICE.is(host.device), DROP]);
        }
        if !is_bridge {
            // Flows make these copies only for the kernel's check of their length.
            rules.push(vec![
                ip.hop_limit().is(&LENGTH_CHECK_TTL),
                to_port(Udp, vxlan_port),
                DROP,
            ]);
        }
    }
    rules
}

/// Returns the rules for ICMP messages that this host sends to itself
///
/// IPsec in tunnel mode refuses a long VXLAN packet with an ICMP error. That error lowers the MTU of the route which
/// IPsec itself uses, so each further packet would lower it again, for all programs of the host.
pub(super) fn from_loopback(vxlan_port: u16) -> [Rule; 2] {
    let loopback: IfName = "lo".parse().expect("a valid name");
    Ip::ALL.map(|ip| {
        let local_error = vec![may_report_mtu(ip), INPUT_DEVICE.is(&loopback)];
        [local_error, ip.quotes_datagram_to(vxlan_port), vec![DROP]].concat()
    })
}

/// Returns the rules for the errors of [`link::Links::copy_mtu_errors`], on a bridge with this address
///
/// One for a container to which this host has no route would take the default route, with the data that it quotes.
pub(super) fn forward(bridge: &IfName, mac: Mac) -> [Rule; 2] {
    Ip::ALL.map(|ip| {
        vec![
            may_report_mtu(ip),
            INPUT_DEVICE.is(bridge),
            OUTPUT_DEVICE.is_not(bridge),
            DESTINATION_MAC.is_not(&mac),
            DROP,
        ]
    })
}

/// Passes "destination unreachable" of IPv4, and "packet too big" of IPv6
fn may_report_mtu(ip: Ip) -> Statement {
    ip.icmp_type().is(&ip.either(3, 2))
}
