//! Routes without learned MTUs, for packets that NAT sends back into the bridge from which they came.
//!
//! A narrow tunnel lowers the MTU of the host's route to a container. `br_netfilter` then drops each IPv4 datagram that
//! has arrived in longer fragments, and tells nobody. The host's own packets need that MTU, so rules give only the
//! packets from the bridge another route.

use ipnetwork::Ipv4Network;
use model::IfName;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use rtnetlink::packet_route::route::{
    RouteAttribute, RouteHeader, RouteMessage, RouteMetric, RouteMetricLock, RouteProtocol, RouteScope,
};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::devices::links::Links;
use crate::error::{NetlinkError, Tolerant as _};

/// Number of the routing table: "weav" in ASCII
const TABLE: u32 = 0x7765_6176;

/// Priorities of both rules of a subnet, shortly before the rule for the main table
const PRIORITIES: [u32; 2] = [32_678, 32_679];

impl Links {
    /// Keeps the MTU of the bridge with this name and index for packets from it to exactly these subnets of it
    pub async fn fix_mtu(
        &self,
        bridge: &IfName,
        index: u32,
        subnets: &[Ipv4Network],
    ) -> Result<(), NetlinkError> {
        self.free_mtu(bridge, subnets).await?;
        for subnet in subnets {
            let mut route = route_to(*subnet);
            route.attributes.extend([
                RouteAttribute::Oif(index),
                RouteAttribute::Metrics(vec![RouteMetric::Lock(RouteMetricLock::Mtu)]),
            ]);
            self.rtnl
                .change(RouteNetlinkMessage::NewRoute(route), NLM_F_CREATE | NLM_F_REPLACE)
                .await?;
            for rule in rules(bridge, *subnet) {
                self.rtnl
                    .change(RouteNetlinkMessage::NewRule(rule), NLM_F_CREATE | NLM_F_EXCL)
                    .await
                    .unless_exists()?;
            }
        }
        Ok(())
    }

    /// Removes the rules and routes of [`Self::fix_mtu`], except those of the `kept` subnets
    pub async fn free_mtu(&self, bridge: &IfName, kept: &[Ipv4Network]) -> Result<(), NetlinkError> {
        let mut request = RuleMessage::default();
        request.header.family = AddressFamily::Inet;
        // A kernel without policy routing has no rules.
        let found = self
            .rtnl
            .dump(RouteNetlinkMessage::GetRule(request))
            .await
            .unwrap_or_default();
        let own = Vec::from_iter(found.iter().filter_map(|rule| own_subnet(rule, bridge)));
        for subnet in own {
            if kept.contains(&subnet) {
                continue;
            }
            for rule in rules(bridge, subnet) {
                self.rtnl
                    .change(RouteNetlinkMessage::DelRule(rule), 0)
                    .await
                    .unless_absent()?;
            }
            let _gone_with_the_address = self
                .rtnl
                .change(RouteNetlinkMessage::DelRoute(route_to(subnet)), 0)
                .await;
        }
        Ok(())
    }
}

fn route_to(subnet: Ipv4Network) -> RouteMessage {
    RouteMessageBuilder::<std::net::Ipv4Addr>::new_static()
        .destination_prefix(subnet.network(), subnet.prefix())
        .scope(RouteScope::Link)
        .table_id(TABLE)
        .build()
}

/// The first rule keeps the host's routes to parts of the subnet in force
fn rules(bridge: &IfName, subnet: Ipv4Network) -> [RuleMessage; 2] {
    let rule = |priority, table| {
        let mut rule = RuleMessage::default();
        rule.header.family = AddressFamily::Inet;
        rule.header.action = RuleAction::ToTable;
        rule.header.dst_len = subnet.prefix();
        rule.attributes = vec![
            RuleAttribute::Priority(priority),
            RuleAttribute::IifName(bridge.to_string()),
            RuleAttribute::Destination(subnet.network().into()),
            RuleAttribute::Table(table),
            // systemd-networkd removes the rules of all other protocols.
            RuleAttribute::Protocol(RouteProtocol::Kernel),
        ];
        rule
    };
    let mut to_parts = rule(PRIORITIES[0], RouteHeader::RT_TABLE_MAIN.into());
    to_parts
        .attributes
        .push(RuleAttribute::SuppressPrefixLen(subnet.prefix().into()));
    [to_parts, rule(PRIORITIES[1], TABLE)]
}

fn own_subnet(message: &RouteNetlinkMessage, bridge: &IfName) -> Option<Ipv4Network> {
    let RouteNetlinkMessage::NewRule(rule) = message else {
        return None;
    };
    let marks = [
        RuleAttribute::Table(TABLE),
        RuleAttribute::IifName(bridge.to_string()),
    ];
    if !marks.iter().all(|mark| rule.attributes.contains(mark)) {
        return None;
    }
    rule.attributes.iter().find_map(|attribute| {
        let RuleAttribute::Destination(std::net::IpAddr::V4(address)) = attribute else {
            return None;
        };
        Ipv4Network::new(*address, rule.header.dst_len).ok()
    })
}
