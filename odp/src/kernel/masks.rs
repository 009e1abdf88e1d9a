//! The two means by which the kernel finds the mask for a lookup: a cache for each CPU, and a list in the order of use.

use openvswitch_sys::uapi::*;
use openvswitch_sys::{AttrWriter, FlowChange, Pattern, Ufid};

use super::Odp;
use super::datapath::cpus;
use crate::DatapathState;
use crate::dpif::Datapath;
use crate::error::RequestError;

/// Entries of each cache: 32 KiB, the most that the kernel allows; a connection needs one for each direction and lookup
const CACHE_ENTRIES: u32 = 4096;

/// Misses for each CPU after which the caches are replaced; to fill them again takes at most half as many
const MISSES_PER_CACHE: u64 = 2 * CACHE_ENTRIES as u64;

/// Id of the flows that [`Odp::favor_masks`] offers to the kernel
const DUPLICATE: Ufid = Ufid(*b"weave: duplicate");

/// Number of such offers that fit into one system call, with the request that follows them
const MAX_FAVORED: usize = 32;

impl Odp {
    /// Gives a datapath empty caches of the largest size
    pub(super) fn replace_masks_cache(&mut self, state: &DatapathState) -> Result<(), RequestError> {
        // A kernel that reports no size has no such setting.
        if state.masks_cache_size.is_none() {
            return Ok(());
        }
        let misses = cache_misses(state);
        self.tolerated_cache_misses = misses..misses + MISSES_PER_CACHE * cpus("online") as u64;
        // Only another size makes the kernel allocate anew.
        for entries in [CACHE_ENTRIES / 2, CACHE_ENTRIES] {
            let fill = |w: &mut AttrWriter<'_>| {
                // A request without the features would clear them.
                w.put_u32(OVS_DP_ATTR_USER_FEATURES, state.features.0);
                w.put_u32(OVS_DP_ATTR_MASKS_CACHE_SIZE, entries);
            };
            match self
                .requests
                .run(self.datapath_call(OVS_DP_CMD_SET, state.ifindex), fill)
            {
                // Without the memory, the kernel keeps the caches that it has.
                Ok(()) | Err(RequestError::Refused { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Replaces the caches after many misses
    ///
    /// Their entries do not age: a new one evicts that with the lowest hash. So past connections with high hashes
    /// gradually take nearly all places.
    pub(super) fn replace_clogged_cache(&mut self, state: &DatapathState) -> Result<(), RequestError> {
        match self.tolerated_cache_misses.contains(&cache_misses(state)) {
            true => Ok(()),
            false => self.replace_masks_cache(state),
        }
    }

    /// Counts one use for the mask of each of these flows, and none for the flow
    ///
    /// The kernel does so when it looks for the duplicate of a new flow, which it then refuses.
    pub(super) fn favor_masks(&mut self, dp: &Datapath, flows: &[Pattern]) -> Result<(), RequestError> {
        if flows.is_empty() {
            return Ok(());
        }
        let create = self.flow_call(OVS_FLOW_CMD_NEW, dp);
        for pattern in flows.iter().take(MAX_FAVORED) {
            let duplicate = FlowChange::put(DUPLICATE, *pattern, Vec::new(), false);
            self.requests.push(create, NLM_F_CREATE, |w| duplicate.write(w))?;
        }
        // If another program has deleted a flow, the kernel has accepted its duplicate.
        let delete = self.flow_call(OVS_FLOW_CMD_DEL, dp);
        self.requests
            .push(delete, 0, |w| FlowChange::delete(DUPLICATE).write(w))?;
        self.requests.exchange(|_reply| Ok(())).map(drop)
    }
}

/// Returns the number of lookups that have found their flow only by a search
const fn cache_misses(state: &DatapathState) -> u64 {
    state.stats.hit.saturating_sub(state.megaflow_stats.cache_hit)
}
