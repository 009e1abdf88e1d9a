//! VXLAN devices in metadata mode, which take addresses and identifiers from the flows of a datapath.
//!
//! Linux 7.3 has no `OVS_VPORT_TYPE_VXLAN`. Such a device as a netdev port does the same on all kernels, but it
//! outlives its port, so its alias names the datapath that it was made for.

use std::collections::BTreeMap;
use std::io;

use libc::{IFLA_IFALIAS, IFLA_IFNAME, IFLA_INFO_DATA, IFLA_INFO_KIND, IFLA_LINKINFO, IFLA_MASTER, IFLA_MTU};
use model::IfName;
use neli::consts::socket::NlFamily;
use openvswitch_sys::netlink::{Generic, Header, Message};
use openvswitch_sys::uapi::{NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REQUEST};
use openvswitch_sys::{AttrWriter, Attrs, TooLong, Vport, VportKind};

use crate::error::{RequestError, ignore_gone};
use crate::request::Requests;

/// An rtnetlink socket, and the devices that were found or made with it
pub(crate) struct VxlanDevices {
    requests: Requests,
    /// UDP ports by the index of the device, which stays after a rename
    known: BTreeMap<u32, u16>,
}

struct Device {
    index: u32,
    udp_port: u16,
    name: Vec<u8>,
    alias: Vec<u8>,
    has_master: bool,
}

impl VxlanDevices {
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self {
            requests: Requests::open_for(NlFamily::Route)?,
            known: BTreeMap::new(),
        })
    }

    /// Returns a netdev port with one of the devices as a VXLAN port, and any other port unchanged
    pub(crate) fn classify(&self, mut vport: Vport) -> Vport {
        if let Some(&udp_port) = vport.ifindex.and_then(|index| self.known.get(&index)) {
            vport.kind = VportKind::Vxlan { udp_port };
        }
        vport
    }

    /// Reads the devices, and deletes those that were ports of this datapath and are none any more
    pub(crate) fn reconcile(&mut self, datapath: &IfName) -> Result<(), RequestError> {
        let alias = alias(datapath);
        self.delete_unused(|device| device.alias == alias.as_bytes())
    }

    /// Deletes the device of this name, unless it is a port
    pub(crate) fn discard(&mut self, name: &IfName) -> Result<(), RequestError> {
        self.delete_unused(|device| device.name == name.as_str().as_bytes())
    }

    /// Creates a device that is down
    pub(crate) fn create(&mut self, name: &IfName, udp_port: u16) -> Result<(), RequestError> {
        let body = link(0, 0, |w| {
            w.put_str(IFLA_IFNAME, name.as_str());
            w.put_u32(IFLA_MTU, MTU);
            w.nest(IFLA_LINKINFO, |w| {
                w.put_str(IFLA_INFO_KIND, KIND);
                w.nest(IFLA_INFO_DATA, |w| {
                    w.put_u8(IFLA_VXLAN_COLLECT_METADATA, 1);
                    w.put_u8(IFLA_VXLAN_LEARNING, 0);
                    w.put_u8(IFLA_VXLAN_UDP_ZERO_CSUM6_RX, 1);
                    w.put(IFLA_VXLAN_PORT, &udp_port.to_be_bytes());
                });
            });
        })?;
        self.requests
            .run_message(message(libc::RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, &body))
    }

    /// Sets a port of the datapath up, which binds its UDP port
    pub(crate) fn activate(&mut self, name: &IfName, datapath: &IfName) -> Result<(), RequestError> {
        let body = link(0, libc::IFF_UP.cast_unsigned(), |w| {
            w.put_str(IFLA_IFNAME, name.as_str());
            w.put(IFLA_IFALIAS, alias(datapath).as_bytes());
        })?;
        self.requests.run_message(message(libc::RTM_SETLINK, 0, &body))?;
        self.read().map(drop)
    }

    fn delete_unused(&mut self, is_meant: impl Fn(&Device) -> bool) -> Result<(), RequestError> {
        for device in self.read()? {
            if !device.has_master && is_meant(&device) {
                let body = link(device.index, 0, |_none| {})?;
                ignore_gone(self.requests.run_message(message(libc::RTM_DELLINK, 0, &body)))?;
            }
        }
        Ok(())
    }

    fn read(&mut self) -> Result<Vec<Device>, RequestError> {
        let of_kind = link(0, 0, |w| {
            w.nest(IFLA_LINKINFO, |w| w.put_str(IFLA_INFO_KIND, KIND))
        })?;
        let request = message(libc::RTM_GETLINK, NLM_F_DUMP, &of_kind);
        let links = self.requests.dump_message(request, |reply| Ok(decode(reply)))?;
        let devices: Vec<Device> = links.into_iter().flatten().collect();
        self.known = devices
            .iter()
            .map(|device| (device.index, device.udp_port))
            .collect();
        Ok(devices)
    }
}

fn alias(datapath: &IfName) -> String {
    format!("tunnels of datapath {datapath}")
}

/// Returns a `struct ifinfomsg` that sets these flags, with attributes
fn link(index: u32, flags: u32, fill: impl FnOnce(&mut AttrWriter<'_>)) -> Result<Vec<u8>, TooLong> {
    let mut body = [0, index, flags, flags].map(u32::to_ne_bytes).concat();
    let mut writer = AttrWriter::new(&mut body);
    fill(&mut writer);
    writer.finish()?;
    Ok(body)
}

const fn message(kind: u16, flags: u16, body: &[u8]) -> Message<'_> {
    let header = Header {
        kind,
        flags: flags | NLM_F_REQUEST,
        seq: 0,
        pid: 0,
    };
    Message { header, body }
}

/// Returns none for a link of another kind or mode
fn decode(reply: &Generic<'_>) -> Option<Device> {
    // The first word of the `ifinfomsg` is in the place of a `genlmsghdr`.
    let (index, rest) = reply.rest.split_first_chunk()?;
    let (_flags, attrs) = rest.split_first_chunk::<8>()?;
    let attrs = Attrs::new(attrs);
    let info = attrs.nested(IFLA_LINKINFO)?;
    let settings = info.nested(IFLA_INFO_DATA)?;
    if text(info, IFLA_INFO_KIND) != KIND.as_bytes() || settings.array(IFLA_VXLAN_COLLECT_METADATA)? == [0] {
        return None;
    }
    Some(Device {
        index: u32::from_ne_bytes(*index),
        udp_port: u16::from_be_bytes(settings.array(IFLA_VXLAN_PORT)?),
        name: text(attrs, IFLA_IFNAME).to_vec(),
        alias: text(attrs, IFLA_IFALIAS).to_vec(),
        has_master: attrs.u32(IFLA_MASTER).is_some(),
    })
}

fn text(attrs: Attrs<'_>, kind: u16) -> &[u8] {
    let value = attrs.value(kind).unwrap_or_default();
    value.strip_suffix(&[0]).unwrap_or(value)
}

const KIND: &str = "vxlan";
/// The maximum: flows have the MTU of each path
const MTU: u32 = 65_535;

// linux/if_link.h
const IFLA_VXLAN_LEARNING: u16 = 7;
const IFLA_VXLAN_PORT: u16 = 15;
const IFLA_VXLAN_UDP_ZERO_CSUM6_RX: u16 = 20;
const IFLA_VXLAN_COLLECT_METADATA: u16 = 25;
