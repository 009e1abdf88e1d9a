//! Plans that restore an interface, but keep what the owner of the container configured.
//!
//! | found in the container | plan |
//! |---|---|
//! | the interface is a port of a bridge, bond or VRF | nothing about its state, addresses and routes |
//! | an address is on another device, or has another prefix length | not added |
//! | IPv6 is disabled | no IPv6 addresses |
//! | a smaller MTU than that of the host's end | kept |
//! | other sysctls | kept |
//! | a route is missing, although the interface stayed up and kept its addresses | not added |

use ipnetwork::IpNetwork;

use super::routes::in_order;
use super::{Attach, AttachError, AttachPlan, Route, Step};
use crate::devices::links::Links;
use crate::devices::sysctl;
use crate::error::OpenError;
use crate::rtnl::state::LinkState;

impl Attach {
    /// Creates a plan for an interface that was attached before, without changing anything
    ///
    /// `was_down` tells that the interface was down since the last plan, which removed its routes.
    pub async fn plan_repair(mut self, links: &Links, was_down: bool) -> Result<AttachPlan, AttachError> {
        let netns = self.netns.open_container(links.netns().id())?;
        let inside = Links::open_in(&netns).await?;
        // The routes come first: what is found intact afterwards had not lost them.
        let routes = match inside.index(&self.container_if).await? {
            Some(index) => Some(inside.static_routes(index).await?),
            None => None,
        };
        let Some((host, end)) = self.find_pair(links, &inside).await? else {
            let mut plan = self.plan(links).await?;
            for step in &mut plan.steps {
                if let Step::AddRoute(route) = *step {
                    *step = Step::RestoreRoute(route);
                }
            }
            return Ok(plan);
        };
        let is_port = end.master.is_some();
        self.addresses = match is_port {
            true => Vec::new(),
            false => lost_addresses(&self.addresses, &end, &inside).await?,
        };
        let mut lacks_ipv6 = false;
        if self.addresses.iter().any(IpNetwork::is_ipv6) {
            let ipv6_on = sysctl::ipv6_on(&end.name);
            lacks_ipv6 = !netns
                .run(move || ipv6_on.is_set())
                .await
                .map_err(OpenError::from)?;
        }
        self.addresses.retain(|address| address.is_ipv4() || !lacks_ipv6);
        let has_lost_routes = !is_port && (was_down || !end.up || !self.addresses.is_empty());
        self.multicast_route &= has_lost_routes;
        let mut steps = self.steps_for_existing_pair(&host, &end, &inside).await?;
        steps.retain(|step| *step != Step::SetSysctls && !(is_port && *step == Step::ContainerUp));
        // Equal MTUs of both ends are those of an earlier run.
        let mtu = u32::from(self.mtu);
        if end.mtu < mtu && end.mtu != host.mtu {
            steps.retain(|step| *step != Step::SetMtu(self.mtu));
            steps.extend((host.mtu != mtu).then_some(Step::SetHostMtu(self.mtu)));
        }
        if has_lost_routes {
            let is_lost = |route: &Route| routes.as_ref().is_some_and(|routes| !routes.contains(route));
            steps.extend(in_order(&self.routes).filter(is_lost).map(Step::RestoreRoute));
        }
        Ok(AttachPlan {
            kept_routes: routes.filter(|_| !has_lost_routes),
            lacks_ipv6,
            attach: self,
            netns: netns.id(),
            steps,
        })
    }
}

/// Returns the addresses that no device of the container has
async fn lost_addresses(
    wanted: &[IpNetwork],
    end: &LinkState,
    inside: &Links,
) -> Result<Vec<IpNetwork>, AttachError> {
    let mut lost = wanted.to_vec();
    lost.retain(|address| !end.addresses.contains(address));
    if !lost.is_empty() {
        let devices = inside.list().await?;
        let present = devices.iter().flat_map(|device| &device.addresses);
        lost.retain(|address| present.clone().all(|present| present.ip() != address.ip()));
    }
    Ok(lost)
}
