//! Failures to make a neighbor's device, which the status shows as the reason for the sleeve.

use std::collections::{BTreeMap, BTreeSet};

use link::NetlinkError;
use model::PeerName;
use nix::errno::Errno;
use overlay::TunnelFault;
use tokio::sync::mpsc;

use super::neighbors::{Plan, Wanted};
use crate::Event;

/// Neighbors without a device
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Faults {
    /// UDP ports in use by other programs or devices
    pub(super) ports: BTreeSet<u16>,
    pub(super) tunnels: BTreeMap<PeerName, TunnelFault>,
}

impl Faults {
    /// Returns the faults after an attempt to make all devices, some of which failed
    pub(super) fn of(
        plan: &Plan,
        failed: &BTreeMap<PeerName, anyhow::Error>,
        is_unprotected: impl Fn(&Wanted) -> bool,
    ) -> Self {
        let limit = TunnelFault::Limit(plan.limit);
        let mut faults = Self {
            tunnels: plan.unserved.iter().map(|peer| (*peer, limit)).collect(),
            ports: BTreeSet::new(),
        };
        for wanted in plan.devices.values() {
            if is_unprotected(wanted) {
                faults.tunnels.insert(wanted.peer, TunnelFault::NoFilter);
            } else if let Some(error) = failed.get(&wanted.peer) {
                log::debug!("{error:#}");
                faults.add_failed(wanted, error);
            }
        }
        faults
    }

    /// Adds a neighbor whose device could not be made
    pub(super) fn add_failed(&mut self, wanted: &Wanted, error: &anyhow::Error) {
        match errno(error) {
            Some(Errno::EADDRINUSE) => drop(self.ports.insert(wanted.tunnel.port)),
            errno => {
                let text = errno.map_or("no valid answer of the kernel", Errno::desc);
                self.tunnels.insert(wanted.peer, TunnelFault::Refused(text));
            }
        }
    }
}

/// Returns the error number of a failed system call or netlink request
fn errno(error: &anyhow::Error) -> Option<Errno> {
    error.chain().find_map(|cause| {
        let by_netlink = cause.downcast_ref().and_then(NetlinkError::errno);
        let by_call = cause.downcast_ref().and_then(std::io::Error::raw_os_error);
        by_netlink.or_else(|| by_call.map(Errno::from_raw))
    })
}

/// Reports changed faults to the control task
#[derive(Debug)]
pub(super) struct FaultReporter {
    control: mpsc::Sender<Event>,
    reported: Faults,
}

impl FaultReporter {
    pub(super) fn new(control: mpsc::Sender<Event>) -> Self {
        Self {
            control,
            reported: Faults::default(),
        }
    }

    /// Reports the current faults if they changed
    pub(super) async fn report(&mut self, faults: Faults) {
        let Faults { ports, tunnels } = &faults;
        if *ports != self.reported.ports {
            match ports.first() {
                Some(port) => log::error!(
                    "UDP port {port} is in use by another program or device: neighbors use the sleeve instead of VXLAN"
                ),
                None => log::info!("the UDP port of VXLAN is free again"),
            }
            let ports = Event::VxlanPortsFailing(ports.clone());
            let _stopping = self.control.send(ports).await;
        }
        if *tunnels != self.reported.tunnels {
            for (peer, fault) in tunnels {
                if self.reported.tunnels.get(peer) != Some(fault) {
                    log::error!("no VXLAN device to {peer}, which uses the sleeve instead: {fault}");
                }
            }
            let tunnels = Event::TunnelFaults(tunnels.clone());
            let _stopping = self.control.send(tunnels).await;
        }
        self.reported = faults;
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context as _;

    use super::super::neighbors::{Neighbors, OWN_END};
    use super::*;
    use crate::testing::{NEIGHBOR, OWN_PORT, fastdp, routes};

    #[test]
    fn names_the_cause_of_the_kernel() {
        let mut neighbors = Neighbors::new(OWN_END, routes());
        neighbors.set_fastdp(NEIGHBOR.name(), Some(fastdp(None)));
        let (_, wanted) = neighbors.wanted().pop_first().unwrap();
        let mut faults = Faults::default();
        let kernel = |errno| anyhow::Error::from(NetlinkError::Kernel(errno)).context("device vxw");
        faults.add_failed(&wanted, &kernel(Errno::EADDRINUSE));
        assert_eq!((&faults.ports, faults.tunnels.len()), (&[OWN_PORT].into(), 0));
        let call: Result<(), _> = Err(std::io::Error::from_raw_os_error(libc::EMFILE));
        for (error, text) in [
            (kernel(Errno::EEXIST), "File exists"),
            (call.context("device vxw").unwrap_err(), "Too many open files"),
            (NetlinkError::TimedOut.into(), "no valid answer of the kernel"),
        ] {
            faults.add_failed(&wanted, &error);
            assert_eq!(faults.tunnels[&NEIGHBOR.name()], TunnelFault::Refused(text));
        }
    }
}
