//! Ports of a datapath.

use openvswitch_sys::netlink::{DecodeError, Generic};
use openvswitch_sys::uapi::*;
use openvswitch_sys::{AttrWriter, PortNo, Vport, VportKind};

use super::Odp;
use crate::dpif::{Datapath, Dpif as _, VportSpec};
use crate::error::{RequestError, VportError};

impl Odp {
    pub(super) fn list_vports(&mut self, dp: &Datapath) -> Result<Vec<Vport>, RequestError> {
        let mut ports = self
            .requests
            .dump(self.vport_call(OVS_VPORT_CMD_GET, dp), decode)?;
        ports.sort_by_key(|vport| vport.port);
        Ok(ports
            .into_iter()
            .map(|vport| self.vxlan.classify(vport))
            .collect())
    }

    pub(super) fn add_or_adopt_vport(
        &mut self,
        dp: &Datapath,
        spec: &VportSpec,
    ) -> Result<PortNo, VportError> {
        // Also a port of `OVS_VPORT_TYPE_VXLAN`: it works alike, and replacing it would lose packets.
        if let Some(port) = self.adopt_vport(dp, spec)? {
            return Ok(port);
        }
        let added = match spec.kind {
            VportKind::Vxlan { udp_port } => self.add_vxlan(dp, spec, udp_port),
            VportKind::Netdev | VportKind::Internal | VportKind::Other(_) => {
                self.new_vport(dp, spec, spec.kind)
            }
        };
        added.or_else(|error| self.explain(dp, spec, error))
    }

    /// Adds a port that has the type `kind` in the kernel
    fn new_vport(
        &mut self,
        dp: &Datapath,
        spec: &VportSpec,
        kind: VportKind,
    ) -> Result<PortNo, RequestError> {
        let pid = dp.upcall_pid(spec.name.as_str(), spec.kind);
        let fill = |w: &mut AttrWriter<'_>| {
            w.put_u32(OVS_VPORT_ATTR_TYPE, kind.number());
            w.put_str(OVS_VPORT_ATTR_NAME, spec.name.as_str());
            w.put_u32(OVS_VPORT_ATTR_UPCALL_PID, pid.0);
        };
        let call = self.vport_call(OVS_VPORT_CMD_NEW, dp);
        Ok(self.requests.query(call, fill, decode)?.port)
    }

    /// Creates a device and its port; the device goes up last, or it would pass frames of any sender to the host
    fn add_vxlan(&mut self, dp: &Datapath, spec: &VportSpec, udp_port: u16) -> Result<PortNo, RequestError> {
        self.vxlan.discard(&spec.name)?;
        self.vxlan.create(&spec.name, udp_port)?;
        let added = self.new_vport(dp, spec, VportKind::Netdev).and_then(|port| {
            let activated = self.vxlan.activate(&spec.name, &dp.name);
            if activated.is_err() {
                let _first_error_counts = self.del_vport(dp, port);
            }
            activated.map(|()| port)
        });
        if added.is_err() {
            let _first_error_counts = self.vxlan.discard(&spec.name);
        }
        added
    }

    /// Directs the upcalls of an existing port to this process; returns none if there is no port of this name
    fn adopt_vport(&mut self, dp: &Datapath, spec: &VportSpec) -> Result<Option<PortNo>, VportError> {
        let name = |w: &mut AttrWriter<'_>| w.put_str(OVS_VPORT_ATTR_NAME, spec.name.as_str());
        let vport = match self
            .requests
            .query(self.vport_call(OVS_VPORT_CMD_GET, dp), name, decode)
        {
            Ok(vport) => self.vxlan.classify(vport),
            Err(RequestError::DatapathGone) => return Ok(None), // ENODEV: no such port
            Err(e) => return Err(e.into()),
        };
        if vport.kind != spec.kind {
            return Err(VportError::OtherKind {
                name: spec.name.clone(),
                found: vport.kind,
            });
        }
        let pid = dp.upcall_pid(spec.name.as_str(), spec.kind);
        let fill = |w: &mut AttrWriter<'_>| {
            w.put_u32(OVS_VPORT_ATTR_PORT_NO, vport.port.0);
            w.put_u32(OVS_VPORT_ATTR_UPCALL_PID, pid.0);
        };
        self.requests.run(self.vport_call(OVS_VPORT_CMD_SET, dp), fill)?;
        Ok(Some(vport.port))
    }

    /// Converts the kernel's error number into the error for this port
    fn explain(
        &mut self,
        dp: &Datapath,
        spec: &VportSpec,
        error: RequestError,
    ) -> Result<PortNo, VportError> {
        let name = spec.name.clone();
        Err(match (error, spec.kind) {
            // Added by another program since the first look
            (RequestError::Refused { errno: EEXIST }, _) => match self.adopt_vport(dp, spec)? {
                Some(port) => return Ok(port),
                None => VportError::DeviceExists { name },
            },
            (RequestError::Refused { errno: EBUSY }, _) => VportError::DeviceBusy { name },
            (RequestError::Refused { errno: EINVAL }, VportKind::Netdev) => VportError::Unsuitable { name },
            (RequestError::Refused { errno: EADDRINUSE }, VportKind::Vxlan { udp_port }) => {
                VportError::PortInUse { udp_port }
            }
            (
                RequestError::Refused {
                    errno: EAFNOSUPPORT | EOPNOTSUPP,
                },
                kind,
            ) => VportError::NoSuchKind { kind },
            // ENODEV is the device or the datapath.
            (RequestError::DatapathGone, VportKind::Netdev) if self.list_vports(dp).is_ok() => {
                VportError::NoDevice { name }
            }
            (error, _) => VportError::Request(error),
        })
    }
}

fn decode(generic: &Generic<'_>) -> Result<Vport, DecodeError> {
    Vport::decode(generic.ovs()?.1)
}
