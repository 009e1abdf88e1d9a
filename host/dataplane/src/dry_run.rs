//! A frame that is only described, and the decision of the datapath or bridge for it.

use api::StationTable;
use control::{FlowDump, MacLocation};
use model::{IfName, Mac, PeerName, Vni};
use overlay::{DropReason, DryRunInput};
use path::vlan::PeerTags;

/// Description of a frame
#[derive(Debug)]
pub struct Frame {
    /// Origin of the frame
    pub input: DryRunInput<IfName>,
    /// Source address
    pub src: Mac,
    /// Destination address
    pub dst: Mac,
}

/// Decision for a [`Frame`]
#[derive(Debug, Default)]
pub struct SwitchDecision {
    /// Name of the input port
    pub in_port: Option<String>,
    /// Entry for the destination
    pub station: Option<(StationTable, MacLocation)>,
    /// True if the frame goes to all ports
    pub is_flooded: bool,
    /// Local output port; irrelevant for a flooded frame
    pub port: Option<String>,
    /// Copies for neighbors with fastdp
    pub tunnels: Vec<(PeerName, Vni)>,
    /// Copies for the sleeve, with their tags on a datapath
    pub tap: Vec<Option<PeerTags>>,
    /// Reason for dropping the frame, or one of its copies
    pub dropped: Option<DropReason>,
    /// Flow or tunnel that counts the frame
    pub flow: FlowDump,
    /// True if that flow has other actions
    pub flow_differs: bool,
}

impl SwitchDecision {
    /// Returns the decision to drop the frame
    pub fn dropped(reason: DropReason) -> Self {
        Self {
            dropped: Some(reason),
            ..Self::default()
        }
    }
}
