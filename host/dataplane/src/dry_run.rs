//! A frame that is only described, and the decision of the datapath or bridge for it.

use api::StationTable;
use control::{FlowDump, MacLocation};
use model::{IfName, Mac, PeerName, Vni};
use overlay::{DropReason, DryRunInput};
use path::vlan::PeerTags;

/// Description of a frame
#[derive(Debug)]
pub struct Frame {
    pub input: DryRunInput<IfName>,
    pub src: Mac,
    pub dst: Mac,
}

/// Decision for a [`Frame`]
#[derive(Debug, Default)]
pub struct SwitchDecision {
    pub in_port: Option<String>,
    /// Entry for the destination
    pub station: Option<(StationTable, MacLocation)>,
    pub is_flooded: bool,
    /// Local output port; irrelevant for a flooded frame
    pub port: Option<String>,
    /// Copies for neighbors with fastdp
    pub tunnels: Vec<(PeerName, Vni)>,
    /// Copies for the sleeve, with their tags on a datapath
    pub tap: Vec<Option<PeerTags>>,
    pub dropped: Option<DropReason>,
    /// Flow or tunnel that counts the frame
    pub flow: FlowDump,
    /// True if that flow has other actions
    pub flow_differs: bool,
}

impl SwitchDecision {
    pub fn dropped(reason: DropReason) -> Self {
        Self {
            dropped: Some(reason),
            ..Self::default()
        }
    }
}
