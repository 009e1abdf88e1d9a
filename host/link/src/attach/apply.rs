//! Execution of an attach plan, and its undo.

use std::net::Ipv4Addr;

use ipnetwork::IpNetwork;
use model::{IfName, Mac};
use rtnetlink::packet_core::{NLM_F_CREATE, NLM_F_EXCL};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{InfoData, InfoVeth};
use rtnetlink::packet_route::route::{RouteMessage, RouteScope};
use rtnetlink::{LinkUnspec, LinkVeth, RouteMessageBuilder};
use std::os::fd::{AsFd, AsRawFd};

use super::{Attach, AttachError, AttachPlan, End, FailedUndo, Step, StepError, UndoStep, Warning};
use crate::devices::links::Links;
use crate::devices::sysctl;
use crate::error::{NetlinkError, Tolerant};
use crate::frames::announce::{AnnounceError, announce};
use crate::netns::{Netns, NetnsError, NetnsId, NetnsRef};
use crate::rtnl::state::LinkState;

/// Attached container
#[derive(Debug)]
pub struct Attached {
    /// End on the host
    pub host_if: IfName,
    /// Index of the end on the host
    pub host_index: u32,
    /// End in the container
    pub container_if: IfName,
    /// Index of the end in the container
    pub container_index: u32,
    /// MAC address of the end in the container
    pub mac: Mac,
    /// Set if the veth pair is new
    pub created: bool,
    /// New addresses
    pub added: Vec<IpNetwork>,
    /// Minor problems
    pub warnings: Vec<Warning>,
    netns: NetnsRef,
    netns_id: NetnsId,
    undo: Vec<UndoStep>,
}

impl Attached {
    /// Returns the container's network namespace
    pub const fn netns(&self) -> NetnsId {
        self.netns_id
    }

    /// Announces the added addresses to the neighbors
    ///
    /// Call this after connecting the host's end to the overlay, if the plan did not do that.
    pub async fn announce(&self) -> Result<(), AnnounceAttachedError> {
        self.announce_all(&self.added).await
    }

    /// Announces addresses that another program added
    pub async fn announce_all(&self, addresses: &[IpNetwork]) -> Result<(), AnnounceAttachedError> {
        let netns = reopen(&self.netns, self.netns_id)?;
        Ok(announce(&netns, &self.container_if, self.mac, addresses).await?)
    }

    /// Undoes the attachment; returns the changes that could not be undone
    pub async fn undo(self, links: &Links) -> Vec<FailedUndo> {
        let inside = match reopen(&self.netns, self.netns_id) {
            Ok(netns) => Links::open_in(&netns).await.ok(),
            // Everything in the namespace disappeared with it.
            Err(_gone) => None,
        };
        undo(links, inside.as_ref(), self.undo).await
    }
}

/// Addresses of an attached container not announced
#[derive(Debug, thiserror::Error)]
pub enum AnnounceAttachedError {
    /// The container has ended
    #[error("cannot use the container's network namespace")]
    Netns(#[from] NetnsError),
    /// Failed to send the announcement
    #[error("cannot announce the container's addresses")]
    Announce(#[from] AnnounceError),
}

impl AttachPlan {
    /// Executes all steps; if one fails, the previous ones are undone
    pub async fn apply(&self, links: &Links) -> Result<Attached, AttachError> {
        self.apply_unless(links, |_step| None).await
    }

    /// Like `apply`, but calls `interrupt` with the index of each step, which fails if it returns an error;
    /// the last call precedes the final check of the namespace
    pub(super) async fn apply_unless(
        &self,
        links: &Links,
        mut interrupt: impl FnMut(usize) -> Option<StepError>,
    ) -> Result<Attached, AttachError> {
        let netns = self.attach.netns.open_container(links.netns().id())?;
        if netns.id() != self.netns {
            return Err(AttachError::OtherNetns(self.attach.netns.clone()));
        }
        let mut execution = Execution {
            attach: &self.attach,
            host: links,
            inside: Links::open_in(&netns).await?,
            netns: &netns,
            indexes: [None; 2],
            has_enabled_ipv6: false,
            created: false,
            added: Vec::new(),
            warnings: Vec::new(),
            undo: Vec::new(),
        };
        for (index, &step) in self.steps.iter().enumerate() {
            let result = match interrupt(index) {
                Some(reason) => Err(reason),
                None => execution.run(step).await,
            };
            if let Err(source) = result {
                let left = execution.undo().await;
                return Err(AttachError::Step { step, source, left });
            }
        }
        let _no_step_left = interrupt(self.steps.len());
        // The open file kept the namespace alive, although the container may have ended.
        if let Err(error) = reopen(&self.attach.netns, self.netns) {
            log_failures(&execution.undo().await);
            return Err(error.into());
        }
        match execution.ends().await {
            Ok((host, container)) => Ok(execution.attached(&host, &container)),
            Err(error) => {
                log_failures(&execution.undo().await);
                Err(error.into())
            }
        }
    }
}

/// Plan in execution
struct Execution<'a> {
    attach: &'a Attach,
    host: &'a Links,
    inside: Links,
    netns: &'a Netns,
    /// Indexes of the ends on the host and in the container, once a step has needed them
    indexes: [Option<u32>; 2],
    has_enabled_ipv6: bool,
    created: bool,
    added: Vec<IpNetwork>,
    warnings: Vec<Warning>,
    undo: Vec<UndoStep>,
}

impl Execution<'_> {
    async fn run(&mut self, step: Step) -> Result<(), StepError> {
        match step {
            Step::CreatePair => self.create_pair().await?,
            Step::SetMtu(mtu) => {
                self.set_mtu(End::Host, mtu).await?;
                self.set_mtu(End::Container, self.attach.container_mtu.unwrap_or(mtu))
                    .await?;
            }
            Step::SetHostMtu(mtu) => self.set_mtu(End::Host, mtu).await?,
            Step::SetSysctls => self.set_sysctls().await?,
            Step::SetMaster(master) => self.set_master(master).await?,
            Step::HostUp => self.set_up(End::Host).await?,
            Step::AddAddress(address) => self.add_address(address).await?,
            Step::ContainerUp => self.set_up(End::Container).await?,
            Step::AddMulticastRoute => self.add_multicast_route().await?,
            // Requests add routes only to a new pair, whose deletion undoes them.
            Step::AddRoute(route) | Step::RestoreRoute(route) => {
                let index = self.index(End::Container).await?;
                match self.inside.add_route(index, route).await {
                    Ok(true) => {}
                    Err(error) if step == Step::AddRoute(route) => return Err(error.into()),
                    Ok(false) | Err(_) => self.warnings.push(Warning::NoRoute(route)),
                }
            }
            Step::SetHairpin => self.host.set_hairpin(&self.attach.host_if, true).await?,
            Step::Announce => {
                // A request for the host's end has the kernel handle its new carrier, without which a bridge drops.
                let (_host, container) = self.ends().await?;
                let mac = container.mac.unwrap_or_default();
                if let Err(error) = announce(self.netns, &container.name, mac, &self.added).await {
                    self.warnings.push(error.into());
                }
            }
        }
        Ok(())
    }

    async fn create_pair(&mut self) -> Result<(), NetlinkError> {
        let attach = self.attach;
        let mtu = u32::from(attach.mtu);
        let mut peer = LinkUnspec::new_with_name(attach.container_if.as_str())
            .setns_by_fd(self.netns.as_fd().as_raw_fd())
            .mtu(attach.container_mtu.map_or(mtu, u32::from));
        if let Some(mac) = attach.mac {
            peer = peer.address(mac.octets().to_vec());
        }
        // The kernel uses the name in the message of the peer instead of this one.
        let pair = LinkVeth::new(attach.host_if.as_str(), attach.container_if.as_str())
            .mtu(mtu)
            .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(peer.build())]));
        self.host.create(pair.build()).await?;
        let index = self.index(End::Host).await?;
        self.record(UndoStep::DeletePair(index));
        self.created = true;
        Ok(())
    }

    async fn set_up(&mut self, end: End) -> Result<(), NetlinkError> {
        let index = self.index(end).await?;
        let message = LinkUnspec::new_with_ifindex(index).up();
        self.place(end).0.set(message.build()).await?;
        self.record(UndoStep::Down { end, index });
        Ok(())
    }

    async fn set_mtu(&mut self, end: End, wanted: u16) -> Result<(), NetlinkError> {
        let LinkState { index, mtu, .. } = self.end(end).await?;
        let message = LinkUnspec::new_with_ifindex(index).mtu(u32::from(wanted));
        self.place(end).0.set(message.build()).await?;
        self.record(UndoStep::RestoreMtu { end, index, mtu });
        Ok(())
    }

    async fn set_sysctls(&mut self) -> Result<(), StepError> {
        let on_host = sysctl::port(&self.attach.host_if);
        let mut inside = sysctl::endpoint(&self.attach.container_if);
        if self.attach.addresses.iter().any(IpNetwork::is_ipv6) {
            inside.extend(sysctl::ipv6_endpoint(&self.attach.container_if));
            self.has_enabled_ipv6 = true;
        }
        let mut warnings = self.host.write_sysctls(on_host).await?.warnings;
        warnings.extend(self.inside.write_sysctls(inside).await?.warnings);
        self.warnings.extend(warnings.into_iter().map(Warning::Sysctl));
        Ok(())
    }

    async fn set_master(&mut self, master: u32) -> Result<(), NetlinkError> {
        let host = self.end(End::Host).await?;
        self.host
            .set(
                LinkUnspec::new_with_ifindex(host.index)
                    .controller(master)
                    .build(),
            )
            .await?;
        self.record(UndoStep::RestoreMaster {
            index: host.index,
            master: host.master,
        });
        self.host.set_hairpin(&host.name, self.attach.hairpin).await
    }

    async fn add_address(&mut self, address: IpNetwork) -> Result<(), StepError> {
        let index = self.index(End::Container).await?;
        if address.is_ipv6() && !std::mem::replace(&mut self.has_enabled_ipv6, true) {
            // IPv6 may be disabled on a pair that was attached without IPv6 addresses.
            let ipv6_on = sysctl::ipv6_endpoint(&self.attach.container_if);
            let warnings = self.inside.write_sysctls(ipv6_on).await?.warnings;
            self.warnings.extend(warnings.into_iter().map(Warning::Sysctl));
        }
        if self.inside.add_address_at(index, address).await? {
            self.added.push(address);
            self.record(UndoStep::RemoveAddress { index, address });
        }
        Ok(())
    }

    async fn add_multicast_route(&mut self) -> Result<(), NetlinkError> {
        let index = self.index(End::Container).await?;
        let message = RouteNetlinkMessage::NewRoute(multicast_route(index));
        let flags = NLM_F_CREATE | NLM_F_EXCL;
        if self.inside.rtnl.change(message, flags).await.unless_exists()? {
            self.record(UndoStep::RemoveMulticastRoute(index));
            if self.attach.addresses.iter().any(IpNetwork::is_ipv6) {
                // The runtime may be turning IPv6 off in this moment.
                let _only_a_preference = self.inside.route_ipv6_multicast(index).await;
            }
        } else {
            self.warnings.push(Warning::OtherMulticastRoute);
        }
        Ok(())
    }

    /// Records how to undo a step; deleting a new pair undoes all its changes
    fn record(&mut self, step: UndoStep) {
        if !self.created {
            self.undo.push(step);
        }
    }

    async fn ends(&self) -> Result<(LinkState, LinkState), NetlinkError> {
        Ok((self.end(End::Host).await?, self.end(End::Container).await?))
    }

    async fn index(&mut self, end: End) -> Result<u32, NetlinkError> {
        let (links, name) = self.place(end);
        let index = match self.indexes[end as usize] {
            Some(index) => index,
            None => links.existing(name).await?,
        };
        Ok(*self.indexes[end as usize].insert(index))
    }

    async fn end(&self, end: End) -> Result<LinkState, NetlinkError> {
        let (links, name) = self.place(end);
        let found = links.bare_link(name).await?;
        found.ok_or_else(|| NetlinkError::NoDevice(name.to_string()))
    }

    const fn place(&self, end: End) -> (&Links, &IfName) {
        match end {
            End::Host => (self.host, &self.attach.host_if),
            End::Container => (&self.inside, &self.attach.container_if),
        }
    }

    async fn undo(&mut self) -> Vec<FailedUndo> {
        undo(self.host, Some(&self.inside), std::mem::take(&mut self.undo)).await
    }

    fn attached(self, host: &LinkState, container: &LinkState) -> Attached {
        Attached {
            host_if: host.name.clone(),
            host_index: host.index,
            container_if: container.name.clone(),
            container_index: container.index,
            mac: container.mac.unwrap_or_default(),
            created: self.created,
            added: self.added,
            warnings: self.warnings,
            netns: self.attach.netns.clone(),
            netns_id: self.netns.id(),
            undo: self.undo,
        }
    }
}

/// Undoes the steps in reverse order; `inside` is `None` if the namespace no longer exists
pub(super) async fn undo(host: &Links, inside: Option<&Links>, log: Vec<UndoStep>) -> Vec<FailedUndo> {
    let mut left = Vec::new();
    for step in log.into_iter().rev() {
        if let Err(source) = undo_step(host, inside, step).await.unless_absent() {
            left.push(FailedUndo { step, source });
        }
    }
    left
}

async fn undo_step(host: &Links, inside: Option<&Links>, step: UndoStep) -> Result<(), NetlinkError> {
    let at = |end: End| match end {
        End::Host => Some(host),
        End::Container => inside,
    };
    match (step, inside) {
        (UndoStep::DeletePair(index), _) => host.delete_index(index).await.map(drop),
        (UndoStep::RestoreMtu { end, index, mtu }, _) => match at(end) {
            Some(links) => {
                links
                    .set(LinkUnspec::new_with_ifindex(index).mtu(mtu).build())
                    .await
            }
            None => Ok(()),
        },
        (UndoStep::RestoreMaster { index, master }, _) => {
            let message = LinkUnspec::new_with_ifindex(index).controller(master.unwrap_or(0));
            host.set(message.build()).await
        }
        (UndoStep::Down { end, index }, _) => match at(end) {
            Some(links) => {
                links
                    .set(LinkUnspec::new_with_ifindex(index).down().build())
                    .await
            }
            None => Ok(()),
        },
        (UndoStep::RemoveAddress { index, address }, Some(inside)) => {
            inside.remove_address_at(index, address).await.map(drop)
        }
        (UndoStep::RestoreAddress { index, address }, Some(inside)) => {
            inside.add_address_at(index, address).await.map(drop)
        }
        (UndoStep::RemoveMulticastRoute(index), Some(inside)) => {
            let message = RouteNetlinkMessage::DelRoute(multicast_route(index));
            inside.rtnl.change(message, 0).await
        }
        (
            UndoStep::RemoveAddress { .. }
            | UndoStep::RestoreAddress { .. }
            | UndoStep::RemoveMulticastRoute(_),
            None,
        ) => Ok(()),
    }
}

fn multicast_route(index: u32) -> RouteMessage {
    RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(Ipv4Addr::new(224, 0, 0, 0), 4)
        .scope(RouteScope::Link)
        .output_interface(index)
        .build()
}

fn reopen(netns: &NetnsRef, id: NetnsId) -> Result<Netns, NetnsError> {
    let open = netns.open()?;
    if open.id() == id {
        Ok(open)
    } else {
        Err(NetnsError::Gone(netns.clone()))
    }
}

fn log_failures(left: &[FailedUndo]) {
    for leftover in left {
        log::warn!("{leftover}: {}", leftover.source);
    }
}
