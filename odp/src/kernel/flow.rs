//! Flows and packets, in batches.

use openvswitch_sys::uapi::*;
use openvswitch_sys::{Action, FlowKey, Ufid, flow};

use super::Odp;
use crate::dpif::{BatchResults, Datapath, Execute, PacketKey};
use crate::error::{ItemError, RequestError};

impl Odp {
    pub(super) fn install_and_send(
        &mut self,
        dp: &Datapath,
        flows: &[(FlowKey, Vec<Action>)],
        packets: &[Execute<'_>],
    ) -> Result<BatchResults, RequestError> {
        let mut results = Results::new(flows.len() + packets.len());
        // With neither NLM_F_CREATE nor NLM_F_EXCL this creates, and leaves what exists to `replace`.
        let put = self.flow_call(OVS_FLOW_CMD_NEW, dp);
        for (i, (key, actions)) in flows.iter().enumerate() {
            results.make_room(self)?;
            let pushed = self.requests.push(put, 0, |w| flow::write_put(key, actions, w));
            results.pushed(i, pushed.is_ok());
        }
        self.push_packets(dp, packets, flows.len(), &mut results)?;
        results.flush(self)?;
        self.replace(dp, flows, &mut results)?;
        let packets = results.items.split_off(flows.len());
        Ok(BatchResults {
            flows: results.items,
            packets,
        })
    }

    /// Appends the requests for packets, whose results begin at the item `first`
    pub(super) fn push_packets(
        &mut self,
        dp: &Datapath,
        packets: &[Execute<'_>],
        first: usize,
        results: &mut Results,
    ) -> Result<(), RequestError> {
        let execute = self.execute_call(dp);
        for (i, packet) in packets.iter().enumerate() {
            results.make_room(self)?;
            let pushed = self.requests.push(execute, 0, |w| {
                w.put(OVS_PACKET_ATTR_PACKET, packet.packet);
                match packet.key {
                    PacketKey::Raw(key) => w.put(OVS_PACKET_ATTR_KEY, key),
                    PacketKey::Reassembled(key, length) => {
                        w.put(OVS_PACKET_ATTR_KEY, key);
                        w.put_u16(OVS_PACKET_ATTR_MRU, length);
                    }
                    PacketKey::InPort(port) => {
                        w.nest(OVS_PACKET_ATTR_KEY, |w| w.put_u32(OVS_KEY_ATTR_IN_PORT, port.0));
                    }
                }
                w.nest(OVS_PACKET_ATTR_ACTIONS, |w| Action::write_all(packet.actions, w));
                if let Some(hash) = packet.hash {
                    w.put_u64(OVS_PACKET_ATTR_HASH, hash);
                }
            });
            results.pushed(first + i, pushed.is_ok());
        }
        Ok(())
    }

    /// Replaces the actions of flows that existed already
    ///
    /// `OVS_FLOW_CMD_NEW` cannot: it compares the masked key of the flow with the unmasked key of the request, in
    /// which the kernel fills in ETH_P_802_2 for the missing ethertype. `OVS_FLOW_CMD_SET` finds the flow by its id
    /// alone.
    fn replace(
        &mut self,
        dp: &Datapath,
        flows: &[(FlowKey, Vec<Action>)],
        results: &mut Results,
    ) -> Result<(), RequestError> {
        let set = self.flow_call(OVS_FLOW_CMD_SET, dp);
        let exists = |errno: i32| matches!(errno, EEXIST | ENOENT);
        for (i, (key, actions)) in flows.iter().enumerate() {
            if results.errnos.get(i).is_some_and(|errno| exists(*errno)) {
                results.retry(i);
                results.make_room(self)?;
                let pushed = self.requests.push(set, 0, |w| flow::write_put(key, actions, w));
                results.pushed(i, pushed.is_ok());
            }
        }
        results.flush(self)
    }

    pub(super) fn delete_flows(&mut self, dp: &Datapath, flows: &[Ufid]) -> Result<(), RequestError> {
        let call = self.flow_call(OVS_FLOW_CMD_DEL, dp);
        let mut results = Results::new(flows.len());
        for (i, Ufid(id)) in flows.iter().enumerate() {
            results.make_room(self)?;
            let pushed = self.requests.push(call, 0, |w| w.put(OVS_FLOW_ATTR_UFID, id));
            results.pushed(i, pushed.is_ok());
        }
        results.flush(self)?;
        let failed = results.errnos.iter().find(|errno| !matches!(**errno, 0 | ENOENT));
        failed.map_or(Ok(()), |errno| Err(RequestError::refused(*errno)))
    }
}

/// Results of the items of several batches
pub(super) struct Results {
    pub(super) items: Vec<Result<(), ItemError>>,
    pub(super) errnos: Vec<i32>,
    /// Item of each request in the current batch
    in_batch: Vec<usize>,
}

impl Results {
    pub(super) fn new(items: usize) -> Self {
        Self {
            items: vec![Ok(()); items],
            errnos: vec![0; items],
            in_batch: vec![],
        }
    }

    /// Clears the result of an item before it is sent again
    pub(super) fn retry(&mut self, item: usize) {
        self.items[item] = Ok(());
        self.errnos[item] = 0;
    }

    pub(super) fn make_room(&mut self, odp: &mut Odp) -> Result<(), RequestError> {
        if odp.requests.is_full() {
            self.flush(odp)
        } else {
            Ok(())
        }
    }

    pub(super) fn pushed(&mut self, item: usize, fitted: bool) {
        if fitted {
            self.in_batch.push(item);
        } else {
            self.items[item] = Err(ItemError::TooLong);
        }
    }

    pub(super) fn flush(&mut self, odp: &mut Odp) -> Result<(), RequestError> {
        let items = std::mem::take(&mut self.in_batch);
        for (position, errno) in odp.requests.exchange(|_reply| Ok(()))? {
            if errno == EPERM {
                return Err(RequestError::PermissionDenied);
            }
            if let Some(item) = items.get(position) {
                self.items[*item] = ItemError::check(errno);
                self.errnos[*item] = errno;
            }
        }
        Ok(())
    }
}
