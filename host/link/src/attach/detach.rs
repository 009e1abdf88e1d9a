//! Removal of addresses from a container, and of its interface together with the last one.

use ipnetwork::IpNetwork;
use model::IfName;

use super::apply::undo;
use super::plan::peers;
use super::{FailedUndo, StepError, UndoStep};
use crate::devices::links::Links;
use crate::error::{NetlinkError, OpenError};
use crate::netns::{NetnsError, NetnsRef};
use crate::rtnl::state::{self, LinkKind, LinkState};

/// Addresses to remove from a container
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Detach {
    /// Network namespace of the container; it may no longer exist
    pub netns: NetnsRef,
    /// Interface in the container
    pub container_if: IfName,
    /// Other end on the host
    pub host_if: IfName,
    /// Addresses to remove; empty: all
    pub addresses: Vec<IpNetwork>,
}

/// Atomic change
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetachStep {
    /// Remove an address in the container
    RemoveAddress(IpNetwork),
    /// Remove the veth pair by the index of its host end
    RemovePair(u32),
}

/// Steps to detach a container
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetachPlan {
    detach: Detach,
    steps: Vec<DetachStep>,
    removed: Vec<IpNetwork>,
}

/// Result of a detachment
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Detached {
    /// Addresses that were removed; empty if the container had ended
    pub removed: Vec<IpNetwork>,
    /// Set if the interface was removed
    pub interface_removed: bool,
}

impl Detach {
    /// Creates a plan without changing anything; succeeds if the container has ended
    pub async fn plan(self, links: &Links) -> Result<DetachPlan, DetachError> {
        let host = links
            .link(&self.host_if)
            .await?
            .filter(|host| host.kind == LinkKind::Veth);
        let container = match self.netns.open_container(links.netns().id()) {
            Ok(netns) => {
                let inside = Links::open_in(&netns).await?;
                match inside.link(&self.container_if).await? {
                    Some(container) => {
                        let Some(host) = peers(links, &netns, host.clone(), &container).await? else {
                            return Err(DetachError::OtherInterface {
                                name: container.name,
                                kind: container.kind,
                            });
                        };
                        Some((host, container))
                    }
                    None => None,
                }
            }
            Err(NetnsError::Gone(_) | NetnsError::NoProcess(_)) => None,
            Err(error) => return Err(error.into()),
        };
        let (steps, removed) = match (container, host) {
            (Some((host, container)), _) => self.steps(&host, &container),
            // The container renamed its end, or is ending.
            (None, Some(host)) => (vec![DetachStep::RemovePair(host.index)], Vec::new()),
            (None, None) => (Vec::new(), Vec::new()),
        };
        Ok(DetachPlan {
            detach: self,
            steps,
            removed,
        })
    }

    fn steps(&self, host: &LinkState, container: &LinkState) -> (Vec<DetachStep>, Vec<IpNetwork>) {
        let current: Vec<IpNetwork> = container
            .addresses
            .iter()
            .copied()
            .filter(|a| !state::is_link_local(a))
            .collect();
        let is_removed = |address: &IpNetwork| self.addresses.is_empty() || self.addresses.contains(address);
        let removed: Vec<IpNetwork> = current.iter().copied().filter(is_removed).collect();
        let steps = if removed.len() == current.len() {
            vec![DetachStep::RemovePair(host.index)]
        } else {
            removed.iter().copied().map(DetachStep::RemoveAddress).collect()
        };
        (steps, removed)
    }
}

impl DetachPlan {
    /// Returns the steps in order; empty if there is nothing to detach
    pub fn steps(&self) -> &[DetachStep] {
        &self.steps
    }

    /// Executes all steps; if one fails, the previous ones are undone
    pub async fn apply(&self, links: &Links) -> Result<Detached, DetachError> {
        self.apply_unless(links, |_step| None).await
    }

    /// Like `apply`, but calls `interrupt` with the index of each step, which fails if it returns an error
    pub(super) async fn apply_unless(
        &self,
        links: &Links,
        mut interrupt: impl FnMut(usize) -> Option<StepError>,
    ) -> Result<Detached, DetachError> {
        let mut log = Vec::new();
        let mut detached = Detached {
            removed: self.removed.clone(),
            interface_removed: false,
        };
        for (index, &step) in self.steps.iter().enumerate() {
            let result = match (interrupt(index), step) {
                (Some(reason), _) => Err(reason),
                (None, DetachStep::RemovePair(pair)) => {
                    detached.interface_removed = true;
                    links.delete_index(pair).await.map(drop).map_err(StepError::from)
                }
                (None, DetachStep::RemoveAddress(address)) => {
                    self.remove_address(links, address, &mut log).await
                }
            };
            if let Err(source) = result {
                let left = self.undo(links, log).await;
                return Err(DetachError::Step { step, source, left });
            }
        }
        Ok(detached)
    }

    async fn remove_address(
        &self,
        links: &Links,
        address: IpNetwork,
        log: &mut Vec<UndoStep>,
    ) -> Result<(), StepError> {
        let Some((inside, index)) = self.inside(links).await? else {
            return Ok(());
        };
        let before = inside.addresses_at(index).await?;
        if inside.remove_address_at(index, address).await? {
            log.push(UndoStep::RestoreAddress { index, address });
        }
        // Without promotion of secondary addresses, the kernel removes them together with the first address
        // of their subnet.
        let after = inside.addresses_at(index).await?;
        let lost = before.into_iter().filter(|a| *a != address && !after.contains(a));
        for address in lost {
            log.push(UndoStep::RestoreAddress { index, address });
            inside.add_address_at(index, address).await?;
        }
        Ok(())
    }

    /// Returns `None` if the container has ended or its interface was removed
    async fn inside(&self, links: &Links) -> Result<Option<(Links, u32)>, StepError> {
        let Ok(netns) = self.detach.netns.open_container(links.netns().id()) else {
            return Ok(None);
        };
        let inside = Links::open_in(&netns).await?;
        let index = inside.index(&self.detach.container_if).await?;
        Ok(index.map(|index| (inside, index)))
    }

    async fn undo(&self, links: &Links, log: Vec<UndoStep>) -> Vec<FailedUndo> {
        if log.is_empty() {
            return Vec::new();
        }
        let inside = self.inside(links).await.ok().flatten().map(|(inside, _)| inside);
        undo(links, inside.as_ref(), log).await
    }
}

/// Container not detached; all changes were undone, except those in `left`
#[derive(Debug, thiserror::Error)]
pub enum DetachError {
    /// The namespace is not a network namespace, or is that of the host
    #[error("cannot use the container's network namespace")]
    Netns(#[from] NetnsError),
    /// No socket in the namespace
    #[error("cannot work in the container's network namespace")]
    Open(#[from] OpenError),
    /// The current state could not be read
    #[error("cannot read the network devices")]
    Read(#[from] NetlinkError),
    /// The container has an unrelated interface of this name
    #[error("the container's interface {name} ({kind}) is not attached")]
    OtherInterface {
        /// Name of the interface
        name: IfName,
        /// Type of the interface
        kind: LinkKind,
    },
    /// A step failed; the previous steps were undone
    #[error("cannot detach the container")]
    Step {
        /// Failed step
        step: DetachStep,
        /// Cause
        #[source]
        source: StepError,
        /// Changes that could not be undone
        left: Vec<FailedUndo>,
    },
}
