//! Runs this host's end of an [`OffloadProbe`].

use std::io;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorKind};
use control::OffloadProbe;
use link::OffloadSocket;
use model::Mac;

use super::Tracer;

const ROUND: Duration = Duration::from_millis(20);
/// Time limit, within that of weavectl
const LIMIT: Duration = Duration::from_millis(1700);

impl Tracer {
    /// Returns the [`OffloadProbe::outcome`] of a test with the host that has the address `other`, or that sends first
    pub(super) async fn probe_offloads(
        &self,
        mark: u32,
        other: Option<Mac>,
    ) -> Result<Option<bool>, ApiError> {
        let failed = |error: io::Error| {
            ApiError::new(ErrorKind::Internal, format!("cannot send test frames: {error}"))
        };
        let socket =
            OffloadSocket::open(&self.parts.device, OffloadProbe::MARK_AT as u32, mark).map_err(failed)?;
        let mut probe = OffloadProbe::new(mark, self.parts.datapath.mac().await?, other);
        let (start, mut buffer) = (Instant::now(), vec![0; 1 << 16]);
        while !probe.is_over() && start.elapsed() < LIMIT {
            tokio::time::sleep(ROUND).await;
            while let Some(frame) = socket
                .receive(&mut buffer)
                .filter(|_frame| start.elapsed() < LIMIT)
            {
                probe.receive(frame);
            }
            probe
                .round()
                .iter()
                .try_for_each(|frame| socket.send(frame))
                .map_err(failed)?;
        }
        Ok(probe.outcome())
    }
}
