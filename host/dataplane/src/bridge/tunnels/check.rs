//! Changes of the VXLAN devices by other programs.

use std::collections::BTreeSet;

use api::RepairKind;
use futures_util::FutureExt as _;
use link::{LinkEvent, Tunnel, TunnelState, TunnelUse};
use model::IfName;
use service::repairs::Repairs;

use super::{Device, PREFIX, Tunnels};

/// Request for a check of the devices that should be as wanted already
#[derive(Debug, Clone, Copy)]
pub(in crate::bridge) struct Check<'a> {
    pub(in crate::bridge) repairs: &'a Repairs,
    /// Also reads the devices without a reported change, which takes two requests for each
    pub(in crate::bridge) thorough: bool,
}

impl Tunnels {
    /// Forgets what other programs changed, so that it is made again
    pub(super) async fn check(
        &mut self,
        bridge: u32,
        Check { repairs, thorough }: Check<'_>,
    ) -> anyhow::Result<()> {
        if thorough && self.policies.restore().await? {
            repairs.done(
                RepairKind::PacketFilter,
                "an xfrm policy for VXLAN",
                "was deleted",
            );
        }
        let reported = self.take_reported().filter(|_| !thorough);
        let is_checked = |name: &IfName| reported.as_ref().is_none_or(|names| names.contains(name));
        let is_read = |name: &IfName| name.as_str().starts_with(PREFIX) && is_checked(name);
        let found = self.links.tunnels_where(is_read).await?;
        let mut changed = Vec::new();
        let is_there = |name: &IfName, device: &Device| {
            let state = found.get(name);
            state.is_some_and(|state| state.index == device.index)
        };
        self.devices
            .retain(|name, device| device.owner.is_some() || !is_checked(name) || is_there(name, device));
        for (name, device) in self.devices.iter_mut().filter(|(name, _)| is_checked(name)) {
            let Some(owner) = &device.owner else { continue };
            let fault = match found.get(name) {
                None => Some("was deleted"),
                Some(state) if state.index != device.index || !is_intact(state, &owner.tunnel) => {
                    Some("had other settings")
                }
                Some(state) if !port_is_intact(state, device.port, bridge) => {
                    device.port = None;
                    repairs.done(RepairKind::Port, name, "had other settings on the bridge");
                    None
                }
                Some(_) => None,
            };
            if let Some(fault) = fault {
                repairs.done(RepairKind::Port, name, fault);
                changed.push(name.clone());
            }
        }
        self.publish_floods();
        for name in changed {
            self.delete(&name).await?;
        }
        self.is_checked = true;
        Ok(())
    }

    /// Returns the devices that the kernel has reported since the last check; none if any may have changed
    fn take_reported(&mut self) -> Option<BTreeSet<IfName>> {
        let mut names = std::mem::take(&mut self.is_checked).then(BTreeSet::new);
        // The runtime would interrupt a long run of events.
        while let Some(event) = tokio::task::unconstrained(self.events.next())
            .now_or_never()
            .flatten()
        {
            let name = match event {
                // A device with a new name is missing under its old one.
                LinkEvent::Link(link) => {
                    let known = self.devices.iter().find(|(_, device)| device.index == link.index);
                    known.map_or(link.name, |(name, _)| name.clone())
                }
                LinkEvent::LinkRemoved { name, .. } | LinkEvent::BridgePort { name } => name,
                LinkEvent::Overrun => {
                    names = None;
                    continue;
                }
                LinkEvent::Address { .. }
                | LinkEvent::AddressRemoved { .. }
                | LinkEvent::Route(_)
                | LinkEvent::RouteRemoved(_) => continue,
            };
            if let Some(names) = &mut names {
                names.insert(name);
            }
        }
        names
    }
}

fn is_intact(state: &TunnelState, tunnel: &Tunnel) -> bool {
    state.up && state.receive == Some(tunnel.receive) && state.send == Some((tunnel.send, tunnel.remote.ip()))
}

fn port_is_intact(state: &TunnelState, port: Option<TunnelUse>, bridge: u32) -> bool {
    match port {
        Some(_) => state.master == Some(bridge) && state.purpose == port,
        None => state.master.is_none(),
    }
}
