//! The methods of a back end whose results the accelerator completes; they hide those of [`crate::Backend`].

use std::collections::BTreeMap;
use std::time::Duration;

use api::{AcceleratorStatus, Traffic};
use control::FlowDump;
use model::PeerName;

use super::Datapath;
use crate::accelerator::Listing;
use crate::backend::{Reply, internal};

impl Datapath {
    /// Returns the state of the accelerator
    pub fn accelerator(&self) -> Option<AcceleratorStatus> {
        Some(self.accelerator.status())
    }

    /// Returns the flows or tunnels with which the kernel forwards, and the flows of the accelerator
    pub fn flows(&self) -> Reply<'_, FlowDump> {
        self.with_accelerated(self.backend.flows(), Listing::Flows)
    }

    /// Returns flows that count the frames between two stations; a switch that needs none has them for `keep`
    pub fn pair_flows(&self, keep: Duration) -> Reply<'_, FlowDump> {
        self.with_accelerated(self.backend.pair_flows(keep), Listing::Pairs)
    }

    /// Returns the traffic that the kernel has forwarded, by neighbor
    pub fn traffic(&self) -> Reply<'_, BTreeMap<PeerName, Traffic>> {
        Box::pin(async {
            self.accelerator.count().await.map_err(internal)?;
            self.backend.traffic().await
        })
    }

    /// Returns the number of frames that the kernel has sent to neighbors
    pub fn sent_frames(&self) -> control::KernelFrames {
        let mut frames = self.backend.sent_frames();
        self.accelerator.add_sent(&mut frames);
        frames
    }

    /// Returns once no lease is left that an earlier change of the kernel has outdated
    pub async fn end_outdated_leases(&self) {
        self.accelerator.end_outdated_leases().await;
    }

    /// Stops all changes, and may wait for a thread; the kernel keeps forwarding
    pub fn stop(&self) {
        self.accelerator.stop();
        self.backend.stop();
    }

    fn with_accelerated<'a>(&'a self, dump: Reply<'a, FlowDump>, listing: Listing) -> Reply<'a, FlowDump> {
        Box::pin(async move {
            let mut dump = dump.await?;
            dump.accelerated = self.accelerator.flows(listing).await.map_err(internal)?;
            dump.monotonic_ms = odp::monotonic_ms();
            Ok(dump)
        })
    }
}
