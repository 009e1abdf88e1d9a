//! A frame that is only described, and the decision of the datapath or bridge for it.

use api::StationTable;
use control::{FlowDump, MacLocation};
use model::{IfName, Mac, PeerName, Vni};
use overlay::{DropReason, DryRunInput};
use path::vlan::PeerTags;

/// Description of a frame
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) input: DryRunInput<IfName>,
    pub(crate) src: Mac,
    pub(crate) dst: Mac,
}

/// Decision for a [`Frame`]
#[derive(Debug, Default)]
pub(crate) struct SwitchDecision {
    pub(crate) in_port: Option<String>,
    /// Entry for the destination
    pub(crate) station: Option<(StationTable, MacLocation)>,
    pub(crate) is_flooded: bool,
    /// Local output port; irrelevant for a flooded frame
    pub(crate) port: Option<String>,
    /// Copies for neighbors with fastdp
    pub(crate) tunnels: Vec<(PeerName, Vni)>,
    /// Copies for the sleeve, with their tags on a datapath
    pub(crate) tap: Vec<Option<PeerTags>>,
    pub(crate) dropped: Option<DropReason>,
    /// Flow or tunnel that counts the frame
    pub(crate) flow: FlowDump,
    /// True if that flow has other actions
    pub(crate) flow_differs: bool,
}

impl SwitchDecision {
    pub(crate) fn dropped(reason: DropReason) -> Self {
        Self {
            dropped: Some(reason),
            ..Self::default()
        }
    }
}
