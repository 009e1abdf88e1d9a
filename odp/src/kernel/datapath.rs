//! Datapaths: creation, adoption, and the dispatch of their upcalls.

use model::IfName;
use openvswitch_sys::netlink::{DecodeError, Generic};
use openvswitch_sys::uapi::*;
use openvswitch_sys::{AttrWriter, Datapath as DatapathState, UserFeatures, Vport};

use super::Odp;
use crate::dpif::{Datapath, UpcallPid};
use crate::error::{DatapathError, RequestError, ignore_gone};

impl Odp {
    /// Deletes a datapath with its ports and flows, also one of another program; succeeds if there is none of this name
    pub fn delete_datapath(&mut self, name: &IfName) -> Result<(), RequestError> {
        let call = self.datapath_call(OVS_DP_CMD_DEL, 0);
        let deleted = self
            .requests
            .run(call, |w| w.put_str(OVS_DP_ATTR_NAME, name.as_str()));
        ignore_gone(deleted)?;
        self.vxlan.reconcile(name)
    }

    pub(super) fn find_datapath(&mut self, name: &IfName) -> Result<Option<DatapathState>, RequestError> {
        let call = self.datapath_call(OVS_DP_CMD_GET, 0);
        match self
            .requests
            .query(call, |w| w.put_str(OVS_DP_ATTR_NAME, name.as_str()), decode)
        {
            Ok(state) => Ok(Some(state)),
            Err(RequestError::DatapathGone) => Ok(None),
            Err(e) => Err(e),
        }
    }

    pub(super) fn create_or_adopt_datapath(
        &mut self,
        name: &IfName,
        upcalls: &[UpcallPid],
    ) -> Result<Datapath, DatapathError> {
        let state = match self.find_datapath(name)? {
            Some(state) => state,
            None => match self.create(name, upcalls) {
                Ok(state) => state,
                // Created by another program meanwhile, or a device of another kind
                Err(RequestError::Refused { errno: EEXIST }) => match self.find_datapath(name)? {
                    Some(state) => state,
                    None => return Err(DatapathError::NameTaken { name: name.clone() }),
                },
                Err(e) => return Err(e.into()),
            },
        };
        let dp = Datapath {
            ifindex: state.ifindex,
            name: name.clone(),
            upcalls: upcalls.to_vec(),
        };
        self.vxlan.reconcile(name)?;
        self.replace_masks_cache(&state)?;
        self.set_dispatch(&dp)?;
        Ok(dp)
    }

    fn create(&mut self, name: &IfName, upcalls: &[UpcallPid]) -> Result<DatapathState, RequestError> {
        let fill = |w: &mut AttrWriter<'_>| {
            w.put_str(OVS_DP_ATTR_NAME, name.as_str());
            let local = upcalls.first().unwrap_or(&UpcallPid::NONE);
            w.put_u32(OVS_DP_ATTR_UPCALL_PID, local.0);
            w.put_u32(OVS_DP_ATTR_USER_FEATURES, UserFeatures::VPORT_PIDS.0);
        };
        self.requests
            .query(self.datapath_call(OVS_DP_CMD_NEW, 0), fill, decode)
    }

    pub(super) fn check_dispatch(&mut self, dp: &Datapath) -> Result<Option<UserFeatures>, RequestError> {
        let call = self.datapath_call(OVS_DP_CMD_GET, dp.ifindex);
        let found = self.requests.query(call, |_by_index| {}, decode)?.features;
        if found == UserFeatures::VPORT_PIDS {
            return Ok(None);
        }
        self.set_dispatch(dp)?;
        Ok(Some(found))
    }

    /// Directs the upcalls of each port to the socket of the port
    fn set_dispatch(&mut self, dp: &Datapath) -> Result<(), RequestError> {
        // The kernel remembers these, for when `ovs-dpctl show` switches to per-CPU dispatch.
        match self.set_per_cpu_dispatch(dp, &dp.upcalls) {
            Ok(()) | Err(RequestError::Refused { errno: EOPNOTSUPP }) => {}
            Err(error) => return Err(error),
        }
        let call = self.datapath_call(OVS_DP_CMD_SET, dp.ifindex);
        let features = UserFeatures::VPORT_PIDS.0;
        self.requests
            .run(call, |w| w.put_u32(OVS_DP_ATTR_USER_FEATURES, features))?;
        self.set_vport_pids(dp)
    }

    /// Directs upcalls to the socket of the CPU that handles the packet (Linux ≥ 5.15)
    fn set_per_cpu_dispatch(&mut self, dp: &Datapath, upcalls: &[UpcallPid]) -> Result<(), RequestError> {
        // The kernel logs a complaint for each upcall on a CPU beyond the list.
        let cpus = cpus("possible").max(upcalls.len());
        let pids: Vec<u32> = upcalls.iter().map(|pid| pid.0).cycle().take(cpus).collect();
        let fill = |w: &mut AttrWriter<'_>| {
            w.put_u32(OVS_DP_ATTR_USER_FEATURES, UserFeatures::PER_CPU.0);
            if !pids.is_empty() {
                w.put_u32s(OVS_DP_ATTR_PER_CPU_PIDS, pids.iter().copied());
            }
        };
        self.requests
            .run(self.datapath_call(OVS_DP_CMD_SET, dp.ifindex), fill)
    }

    pub(super) fn drop_upcalls(&mut self, dp: &Datapath) -> Result<(), RequestError> {
        // Per-CPU dispatch also ignores the port ids in the actions of flows.
        match self.set_per_cpu_dispatch(dp, &[UpcallPid::NONE]) {
            Err(RequestError::Refused { errno: EOPNOTSUPP }) => self.set_vport_pids(&Datapath {
                upcalls: vec![],
                ..dp.clone()
            }),
            other => ignore_gone(other),
        }
    }

    fn set_vport_pids(&mut self, dp: &Datapath) -> Result<(), RequestError> {
        let call = self.vport_call(OVS_VPORT_CMD_SET, dp);
        for Vport { port, name, kind, .. } in self.list_vports(dp)? {
            let fill = |w: &mut AttrWriter<'_>| {
                w.put_u32(OVS_VPORT_ATTR_PORT_NO, port.0);
                w.put_u32(OVS_VPORT_ATTR_UPCALL_PID, dp.upcall_pid(&name, kind).0);
            };
            // The port or the datapath may be deleted meanwhile.
            ignore_gone(self.requests.run(call, fill))?;
        }
        Ok(())
    }
}

fn decode(generic: &Generic<'_>) -> Result<DatapathState, DecodeError> {
    let (ifindex, attrs) = generic.ovs()?;
    DatapathState::decode(ifindex, attrs)
}

/// Returns one more than the highest CPU number in a list of the kernel: `possible` or `online`
pub(super) fn cpus(list: &str) -> usize {
    let listed = std::fs::read_to_string(format!("/sys/devices/system/cpu/{list}")).unwrap_or_default();
    let last = listed
        .trim()
        .rsplit(['-', ','])
        .next()
        .and_then(|n| n.parse::<usize>().ok());
    last.map_or(1, |n| n + 1)
}
