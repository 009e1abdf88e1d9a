//! Ports of the datapath: devices of containers, the TAP, and VXLAN ports.

use std::collections::BTreeMap;
use std::time::Instant;

use model::{IfName, Mac};
use nix::errno::Errno;
use odp::{Dpif, FlowTable, RequestError, Upcalls, Vport, VportError, VportKind, VportSpec};
use openvswitch_sys::PortNo;
use overlay::{PortRole, TunnelFault};

use super::Worker;
use crate::Event;

impl<D: Dpif + FlowTable, U: Upcalls> Worker<D, U> {
    /// Makes a device a port
    pub(in crate::ovs) fn add_port(&mut self, device: &IfName, now: Instant) -> anyhow::Result<()> {
        let port = self.dpif.add_vport(&self.datapath, &netdev(device))?;
        match self.ports.get(&port) {
            Some((name, _)) if name == device.as_str() => {}
            None if *device != self.tap => {
                self.port_added(port, device.to_string(), PortRole::Container, now)
            }
            Some(_) | None => self.read_ports(now)?,
        }
        self.flush(now);
        Ok(())
    }

    /// Installs the flows for the interface at the other end of a port
    pub(in crate::ovs) fn set_endpoint(&mut self, device: &IfName, mac: Mac, now: Instant) {
        if let Some(port) = self.port_of(device) {
            self.switch.set_endpoint(port, mac, now);
            self.flush(now);
        }
    }

    pub(super) fn port_of(&self, device: &IfName) -> Option<PortNo> {
        let mut ports = self.ports.iter();
        ports.find_map(|(port, (name, _role))| (name == device.as_str()).then_some(*port))
    }

    /// Gives the switch the addresses and groups of the present ports
    pub(super) fn update_port_directory(&mut self, now: Instant) {
        let numbers = BTreeMap::from_iter(
            self.ports
                .iter()
                .map(|(port, (name, _role))| (name.as_str(), *port)),
        );
        let ports = self
            .port_directory
            .renamed(|device| numbers.get(device.as_str()).copied());
        self.switch.set_port_directory(ports, now);
    }

    /// Creates the datapath again if it was deleted; returns whether it was
    ///
    /// Also creates its VXLAN ports again. The caller has to add the other ports.
    pub(in crate::ovs) fn restore_datapath(&mut self, now: Instant) -> anyhow::Result<bool> {
        let name = self.datapath.name.clone();
        let found = self.dpif.datapath(&name)?;
        if found.is_some_and(|found| found.ifindex == self.datapath.ifindex) {
            return Ok(false);
        }
        let pids: Vec<_> = self.upcalls.iter().map(Upcalls::pid).collect();
        self.datapath = self.dpif.create_or_adopt(&name, &pids)?;
        let old: Vec<PortNo> = self.ports.keys().copied().collect();
        for port in old {
            self.port_removed(port, now);
        }
        self.read_ports(now)?;
        self.switch.flows_lost(now);
        self.reconcile_tunnels(now);
        self.flush(now);
        Ok(true)
    }

    /// Compares the kernel's ports with the known ports, and reports changes to the switch
    ///
    /// A port with another name is a new port: the kernel reuses numbers, and the TAP is known by its name.
    pub(super) fn read_ports(&mut self, now: Instant) -> anyhow::Result<()> {
        let found = self.dpif.vports(&self.datapath);
        self.are_ports_stale = found.is_err();
        let found: BTreeMap<PortNo, Vport> = found?.into_iter().map(|vport| (vport.port, vport)).collect();
        let removed: Vec<PortNo> = self
            .ports
            .iter()
            .filter(|(port, (name, _))| found.get(port).is_none_or(|vport| vport.name != *name))
            .map(|(port, _)| *port)
            .collect();
        for port in removed {
            self.port_removed(port, now);
        }
        for (port, vport) in found {
            if self.ports.contains_key(&port) {
                continue;
            }
            let role = match vport.kind {
                VportKind::Internal => PortRole::Host,
                VportKind::Vxlan { udp_port } => {
                    self.tunnels.port_added(udp_port, port);
                    PortRole::Vxlan
                }
                VportKind::Netdev if vport.name == self.tap.as_str() => PortRole::Tap,
                VportKind::Netdev => PortRole::Container,
                VportKind::Other(_) => continue,
            };
            self.port_added(port, vport.name, role, now);
        }
        Ok(())
    }

    fn port_added(&mut self, port: PortNo, name: String, role: PortRole, now: Instant) {
        self.ports.insert(port, (name, role));
        self.update_guards(now);
        self.switch.port_added(port, role, now);
        self.update_port_directory(now);
        self.switch.set_listening_port(self.tunnels.listening_port(), now);
    }

    fn port_removed(&mut self, port: PortNo, now: Instant) {
        self.ports.remove(&port);
        self.tunnels.port_removed(port);
        self.switch.set_listening_port(self.tunnels.listening_port(), now);
        self.switch.port_removed(port, now);
    }

    /// Creates the VXLAN ports that neighbors need, and removes the others
    pub(super) fn reconcile_tunnels(&mut self, now: Instant) {
        let needed = self.fastdp.values().map(|fastdp| fastdp.udp_port).collect();
        for port in self.tunnels.surplus(&needed, self.switch.is_settled()) {
            match self.dpif.del_vport(&self.datapath, port) {
                Ok(()) => self.port_removed(port, now),
                Err(error) => log::error!("cannot remove VXLAN port {port}: {error}"),
            }
        }
        let missing = self.tunnels.missing(&needed, now);
        let mut is_any_added = false;
        for udp_port in missing {
            let added = self.dpif.add_vport(&self.datapath, &vxlan(udp_port)).map(drop);
            is_any_added |= added.is_ok();
            let is_change = self
                .tunnels
                .record_attempt(udp_port, added.as_ref().err().map(errno), now);
            match added {
                Err(error) if is_change => log::error!(
                    "cannot create the VXLAN port on UDP port {udp_port}, neighbors that need it use the sleeve: \
                     {error:#}"
                ),
                Ok(()) if is_change => log::info!("VXLAN port on UDP port {udp_port} created"),
                Ok(()) | Err(_) => {}
            }
        }
        if is_any_added {
            self.tunnels_added(now);
        }
        self.report_failing_tunnels();
    }

    /// Enables the paths that had no VXLAN port before
    fn tunnels_added(&mut self, now: Instant) {
        if let Err(error) = self.read_ports(now) {
            log::error!("cannot read the datapath's ports: {error:#}");
        }
        for (peer, path) in self.paths.clone() {
            let path = self.switch_path(path);
            self.switch.set_path(peer, path, now);
        }
    }

    /// Reports to the control task which VXLAN ports cannot be created; the status shows them as the reason for
    /// sleeve paths
    fn report_failing_tunnels(&mut self) {
        let taken = self.tunnels.taken();
        if taken != self.reported_failing
            && self
                .control
                .try_send(Event::VxlanPortsFailing(taken.clone()))
                .is_ok()
        {
            self.reported_failing = taken;
        }
        let faults = self.fastdp.iter().filter_map(|(peer, fastdp)| {
            Some((
                *peer,
                TunnelFault::Refused(self.tunnels.refusal(fastdp.udp_port)?.desc()),
            ))
        });
        let faults: BTreeMap<_, _> = faults.collect();
        if faults != self.reported_faults
            && self.control.try_send(Event::TunnelFaults(faults.clone())).is_ok()
        {
            self.reported_faults = faults;
        }
    }
}

const fn errno(error: &VportError) -> Errno {
    match error {
        VportError::PortInUse { .. } => Errno::EADDRINUSE,
        VportError::DeviceExists { .. } | VportError::OtherKind { .. } => Errno::EEXIST,
        VportError::NoSuchKind { .. } => Errno::EOPNOTSUPP,
        VportError::DeviceBusy { .. } => Errno::EBUSY,
        VportError::Unsuitable { .. } => Errno::EINVAL,
        VportError::NoDevice { .. } | VportError::Request(RequestError::DatapathGone) => Errno::ENODEV,
        VportError::Request(RequestError::PermissionDenied) => Errno::EPERM,
        VportError::Request(RequestError::Refused { errno }) => Errno::from_raw(*errno),
        VportError::Request(_) => Errno::EIO,
    }
}

/// Start of the name of each VXLAN port
pub(crate) const VXLAN_PREFIX: &str = "vxlan-";

pub(crate) fn vxlan(udp_port: u16) -> VportSpec {
    let name = format!("{VXLAN_PREFIX}{udp_port}").parse();
    VportSpec {
        name: name.expect("a prefix and five digits are a valid name"),
        kind: VportKind::Vxlan { udp_port },
    }
}

pub(super) fn netdev(device: &IfName) -> VportSpec {
    VportSpec {
        name: device.clone(),
        kind: VportKind::Netdev,
    }
}
