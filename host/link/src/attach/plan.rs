//! Comparison of the desired and the current state of an attachment.

use ipnetwork::IpNetwork;
use model::IfName;

use super::routes::in_order;
use super::{Attach, AttachError, Handover, Route, Step};
use crate::devices::links::Links;
use crate::error::NetlinkError;
use crate::netns::{Netns, NetnsId};
use crate::rtnl::state::{self, LinkKind, LinkState};

/// Steps to attach a container
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachPlan {
    pub(super) attach: Attach,
    pub(super) netns: NetnsId,
    pub(super) steps: Vec<Step>,
    pub(super) kept_routes: Option<Vec<Route>>,
    pub(super) lacks_ipv6: bool,
    pub(super) handover: Handover,
}

impl AttachPlan {
    /// Returns the steps in order; empty if the container is already attached
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Returns the routes through an interface that needs no repair, which are as its owner wants them
    pub fn kept_routes(&self) -> Option<&[Route]> {
        self.kept_routes.as_deref()
    }

    /// Returns true if a repair leaves out IPv6 addresses, because the container has turned IPv6 off
    pub const fn lacks_ipv6(&self) -> bool {
        self.lacks_ipv6
    }

    /// Returns the addresses that a repair leaves to the owner of the container
    pub const fn handover(&self) -> &Handover {
        &self.handover
    }

    /// Leaves the announcement to the caller; each one is copied to all ports
    #[must_use]
    pub fn without_announcement(mut self) -> Self {
        self.steps.retain(|step| *step != Step::Announce);
        self
    }

    /// Gives an interface that the plan creates a MAC address, unless one was requested
    #[must_use]
    pub fn with_default_mac(mut self, mac: impl FnOnce() -> Option<model::Mac>) -> Self {
        if self.steps.contains(&Step::CreatePair) {
            self.attach.mac = self.attach.mac.or_else(mac);
        }
        self
    }

    /// Returns the interface in the container, which may have been renamed
    pub const fn container_if(&self) -> &IfName {
        &self.attach.container_if
    }

    /// Returns the container's network namespace
    pub const fn netns(&self) -> NetnsId {
        self.netns
    }
}

impl Attach {
    /// Creates a plan without changing anything
    pub async fn plan(mut self, links: &Links) -> Result<AttachPlan, AttachError> {
        let netns = self.netns.open_container(links.netns().id())?;
        let inside = Links::open_in(&netns).await?;
        let steps = match self.find_pair(links, &inside).await? {
            Some((host, container)) => self.steps_for_existing_pair(&host, &container, &inside).await?,
            None => self.steps_for_new_pair(&missing_addresses(&self.addresses, &[])?),
        };
        Ok(AttachPlan {
            attach: self,
            netns: netns.id(),
            steps,
            kept_routes: None,
            lacks_ipv6: false,
            handover: Handover::default(),
        })
    }

    /// Returns the ends on the host and in the container; `None` if neither exists
    pub(super) async fn find_pair(
        &mut self,
        links: &Links,
        inside: &Links,
    ) -> Result<Option<(LinkState, LinkState)>, AttachError> {
        let host_end = links.bare_link(&self.host_if).await?;
        let mut container_end = inside.link(&self.container_if).await?;
        // KubeVirt renames the interface, and gives its name to a dummy device.
        if let Some(host) = &host_end
            && container_end
                .as_ref()
                .is_none_or(|named| Some(named.index) != host.peer)
            && let Some(renamed) = other_end(inside, host).await?
        {
            // Keep the new name, because renaming the interface would delete routes of the container.
            self.container_if = renamed.name.clone();
            container_end = Some(renamed);
        }
        match (host_end, container_end) {
            (None, None) => Ok(None),
            (Some(host), None) => Err(AttachError::OtherHostInterface {
                name: host.name,
                kind: host.kind,
            }),
            (host, Some(container)) => match peers(links, inside.netns(), host, &container).await? {
                Some(host) => Ok(Some((host, container))),
                None => Err(AttachError::OtherInterface {
                    name: container.name,
                    kind: container.kind,
                }),
            },
        }
    }

    fn steps_for_new_pair(&self, addresses: &[IpNetwork]) -> Vec<Step> {
        let mut steps = vec![Step::CreatePair, Step::SetSysctls];
        steps.extend(self.master.map(Step::SetMaster));
        steps.push(Step::HostUp);
        steps.extend(addresses.iter().copied().map(Step::AddAddress));
        steps.push(Step::ContainerUp);
        if self.multicast_route {
            steps.push(Step::AddMulticastRoute);
        }
        steps.extend(in_order(&self.routes).map(Step::AddRoute));
        // Without a bridge the host's end is not connected yet, so an announcement would reach no neighbors.
        if self.master.is_some() && !addresses.is_empty() {
            steps.push(Step::Announce);
        }
        steps
    }

    pub(super) async fn steps_for_existing_pair(
        &self,
        host: &LinkState,
        container: &LinkState,
        inside: &Links,
    ) -> Result<Vec<Step>, AttachError> {
        if let (Some(requested), Some(found)) = (self.mac, container.mac)
            && requested != found
        {
            return Err(AttachError::OtherMac { requested, found });
        }
        let addresses = missing_addresses(&self.addresses, &container.addresses)?;
        let mut steps = Vec::new();
        if [host.mtu, container.mtu] != [self.mtu, self.container_mtu.unwrap_or(self.mtu)].map(u32::from) {
            steps.push(Step::SetMtu(self.mtu));
        }
        // Activation is the last step for a new pair that is always executed. If it is missing, the previous
        // attachment was interrupted.
        let unfinished = !container.up;
        if unfinished || self.moved_in {
            steps.push(Step::SetSysctls);
        }
        steps.extend(
            self.master
                .filter(|m| host.master != Some(*m))
                .map(Step::SetMaster),
        );
        if self.hairpin && self.master.is_some() && host.master == self.master && !host.hairpin {
            steps.push(Step::SetHairpin);
        }
        if !host.up {
            steps.push(Step::HostUp);
        }
        steps.extend(addresses.iter().copied().map(Step::AddAddress));
        if unfinished {
            steps.push(Step::ContainerUp);
        }
        if self.multicast_route {
            let routes = inside.routes_to(is_multicast).await?;
            if !routes
                .iter()
                .any(|route| route.devices.contains(&container.index))
            {
                steps.push(Step::AddMulticastRoute);
            }
        }
        if !addresses.is_empty() {
            steps.push(Step::Announce);
        }
        Ok(steps)
    }
}

/// Returns true if a device of the host and one in a container's namespace form a veth pair
pub async fn are_pair(
    links: &Links,
    netns: &Netns,
    host: &LinkState,
    container: &LinkState,
) -> Result<bool, NetlinkError> {
    Ok(peers(links, netns, Some(host.clone()), container)
        .await?
        .is_some())
}

/// Finds the device in the container that may be the other end, regardless of its name
async fn other_end(inside: &Links, host: &LinkState) -> Result<Option<LinkState>, NetlinkError> {
    if host.kind != LinkKind::Veth || host.peer_netns.is_none() {
        return Ok(None);
    }
    let devices = inside.list().await?;
    Ok(devices
        .into_iter()
        .find(|device| Some(device.index) == host.peer && device.peer == Some(host.index)))
}

/// Returns the host's end if the two devices form a pair
pub(super) async fn peers(
    links: &Links,
    netns: &Netns,
    host: Option<LinkState>,
    container: &LinkState,
) -> Result<Option<LinkState>, NetlinkError> {
    let Some(host) = host else {
        return Ok(None);
    };
    // Indices are unique only within a namespace, so another container's interface can have the same one.
    let same_netns = host.peer_netns.is_some() && host.peer_netns == links.netns_number(netns).await?;
    let veths = host.kind == LinkKind::Veth && container.kind == LinkKind::Veth;
    let each_other = host.peer == Some(container.index) && container.peer == Some(host.index);
    Ok((veths && same_netns && each_other).then_some(host))
}

/// Returns the addresses in `requested` that are not in `present`
pub(super) fn missing_addresses(
    requested: &[IpNetwork],
    present: &[IpNetwork],
) -> Result<Vec<IpNetwork>, AttachError> {
    let mut missing: Vec<IpNetwork> = Vec::new();
    for &address in requested {
        if !is_assignable(address) {
            return Err(AttachError::NotAnAddress(address));
        }
        let present = present.iter().filter(|a| !state::is_link_local(a));
        let mut others = present.chain(&missing).copied();
        if others.clone().any(|other| other == address) {
            continue;
        }
        if let Some(with) = others.find(|other| overlap(address, *other)) {
            return Err(AttachError::Overlap { address, with });
        }
        missing.push(address);
    }
    Ok(missing)
}

/// Returns true if two addresses would cause two routes to the same destination: nested subnets, or one
/// address with two subnets. Several addresses of one subnet are allowed
fn overlap(a: IpNetwork, b: IpNetwork) -> bool {
    if a.ip() == b.ip() {
        return true;
    }
    let same_subnet = a.network() == b.network() && a.prefix() == b.prefix();
    let nested = a.contains(b.network()) || b.contains(a.network());
    nested && !same_subnet
}

fn is_assignable(address: IpNetwork) -> bool {
    let ip = address.ip();
    let broadcast = match address {
        IpNetwork::V4(v4) => v4.ip().is_broadcast(),
        IpNetwork::V6(_) => false,
    };
    !ip.is_unspecified() && !ip.is_multicast() && !broadcast
}

pub(super) fn is_multicast(destination: IpNetwork) -> bool {
    destination.prefix() == 4 && destination.is_ipv4() && destination.ip().is_multicast()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn present_addresses_are_not_missing() {
        assert_eq!(missing(&["10.0.0.1/8"], &["10.0.0.1/8"]), Ok(vec![]));
        assert_eq!(
            missing(&["10.0.0.1/8", "10.0.0.1/8"], &[]),
            Ok(vec!["10.0.0.1/8".to_owned()])
        );
        assert_eq!(
            missing(&["10.0.0.2/8"], &["10.0.0.1/8"]),
            Ok(vec!["10.0.0.2/8".to_owned()])
        );
        assert_eq!(
            missing(&["fd00::1/64"], &["fe80::1/64"]),
            Ok(vec!["fd00::1/64".to_owned()])
        );
    }

    #[test]
    fn nested_subnets_overlap() {
        for (requested, present) in [
            ("10.0.0.1/8", "10.0.0.1/16"),
            ("10.1.0.1/16", "10.0.0.1/8"),
            ("10.0.0.1/8", "10.1.0.1/16"),
            ("10.0.0.7/32", "10.0.0.1/8"),
            ("fd00::1/64", "fd00::2/48"),
        ] {
            let error = format!("{requested} overlaps {present}");
            assert_eq!(missing(&[requested], &[present]), Err(error.clone()));
            assert_eq!(missing(&[present, requested], &[]), Err(error));
        }
    }

    #[test]
    fn rejects_unassignable_addresses() {
        for address in [
            "224.0.0.1/4",
            "0.0.0.0/0",
            "255.255.255.255/32",
            "ff02::1/64",
            "::/0",
        ] {
            let error = format!("{address} cannot be the address of an interface");
            assert_eq!(missing(&[address], &[]), Err(error));
        }
    }

    proptest! {
        #[test]
        fn nothing_is_missing_after_adding_the_missing_addresses(hosts in prop::collection::vec((1u8..=9, 1u8..=9, 8u8..=32), 0..6)) {
            let requested: Vec<IpNetwork> = hosts
                .iter()
                .map(|(net, host, prefix)| format!("10.{net}.0.{host}/{prefix}").parse().unwrap())
                .collect();
            if let Ok(missing) = missing_addresses(&requested, &[]) {
                prop_assert_eq!(missing_addresses(&requested, &missing).unwrap(), vec![]);
            }
        }
    }

    fn missing(requested: &[&str], present: &[&str]) -> Result<Vec<String>, String> {
        let parse = |list: &[&str]| -> Vec<IpNetwork> { list.iter().map(|a| a.parse().unwrap()).collect() };
        missing_addresses(&parse(requested), &parse(present))
            .map(|list| list.iter().map(ToString::to_string).collect())
            .map_err(|error| error.to_string())
    }
}
