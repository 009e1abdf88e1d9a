//! The requests of the programs.

use std::error::Error;
use std::{fmt, io};

use aya::maps::{Map, MapData, RingBuf};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::layout::read;
use super::{Flow, Hop};

// `enum subject`
const NEW_FLOW: u32 = 0;
const NEW_HOP: u32 = 1;
const GAP: u32 = 2;
const NO_HOP: u32 = 3;

/// More reports than the ring holds; programs that keep filling it must not keep the reader
const MAX_REPORTS: usize = 8192;

/// The ring of reports; the programs repeat those for which it had no room
pub struct Reports(AsyncFd<RingBuf<MapData>>);

/// A request of the programs
#[derive(Debug)]
pub enum Report {
    /// A flow has lasted, and one of its packets has passed
    Flow {
        /// The flow, without counts
        flow: Box<Flow>,
        /// Number of its nominations in a row, up to four
        attempts: u32,
    },
    /// The same for a hop
    Hop(Hop),
    /// Conntrack may be wrong about the connection of the flow with this id
    Gap(u64),
    /// Packets to a neighbor keep entering the tunnel, but the hop is not admitted
    NoHop,
}

impl Reports {
    pub(super) fn new(map: Map) -> Result<Self, Box<dyn Error>> {
        let ring = RingBuf::try_from(map)?;
        // SAFETY: the map keeps the same open descriptor as long as the `AsyncFd` owns it.
        let ring = unsafe { AsyncFd::register_with_interest(ring, Interest::READABLE) };
        Ok(Self(ring.map_err(io::Error::from)?))
    }

    /// Waits for reports; cancel-safe
    pub async fn next(&mut self) -> io::Result<Vec<Report>> {
        loop {
            let mut ready = self.0.readable_mut().await?;
            let reports = drain(ready.get_inner_mut());
            if !reports.is_empty() {
                return Ok(reports);
            }
            ready.clear_ready();
        }
    }
}

fn drain(ring: &mut RingBuf<MapData>) -> Vec<Report> {
    let reports = std::iter::from_fn(|| ring.next().map(|bytes| decode(&bytes)));
    reports.take(MAX_REPORTS).flatten().collect()
}

fn decode(bytes: &[u8]) -> Option<Report> {
    let [subject, attempts] = read::<[u32; 2]>(bytes)?;
    let body = bytes.get(size_of::<[u32; 2]>()..)?;
    match subject {
        NEW_FLOW => {
            let flow = Box::new(Flow::on(read(body)?));
            Some(Report::Flow { flow, attempts })
        }
        NEW_HOP => Some(Report::Hop(Hop(read(body)?))),
        GAP => Some(Report::Gap(read(body)?)),
        NO_HOP => Some(Report::NoHop),
        _ => None,
    }
}

impl fmt::Debug for Reports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reports").finish_non_exhaustive()
    }
}
