//! Small datagrams with both ends in one thread: on a path in the kernel nothing waits for the scheduler.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::round_trips::connected;
use crate::figure::Figure;
use crate::path::Path;
use crate::series::Series;

/// Number of datagrams in a timed slice
const SLICE: u8 = 32;

/// Time limit of a datagram
const PATIENCE: Duration = Duration::from_secs(5);

/// Figures of one path
type Figures = Result<Vec<(Figure, f64)>>;

/// The sockets of a path, and the times of its slices
struct Ends {
    near: UdpSocket,
    far: UdpSocket,
    exchanges: Series,
    packets: Series,
}

/// Measures each path for about this time; they take turns of milliseconds, so that other load hits all alike
pub(crate) fn measure(paths: &[&Path], lasts: Duration) -> Vec<Figures> {
    let mut all: Vec<Result<Ends>> = paths.iter().map(|path| Ends::open(path)).collect();
    let lasts = paths.iter().map(|_path| lasts).sum();
    let begun = Instant::now();
    while begun.elapsed() < lasts {
        for ends in &mut all {
            if let Ok(Err(error)) = ends.as_mut().map(Ends::turn) {
                *ends = Err(error);
            }
        }
    }
    let figures = |ends: Result<Ends>| {
        let ends = ends?;
        let medians = ends.exchanges.median().zip(ends.packets.median());
        let (exchange, packet) = medians.context("nothing was timed")?;
        Ok(vec![(Figure::Exchange, exchange), (Figure::PacketCost, packet)])
    };
    all.into_iter().map(figures).collect()
}

impl Ends {
    fn open(path: &Path) -> Result<Self> {
        let far = path.to.enter(|| Ok(UdpSocket::bind((path.address, 0))?))?;
        let at = far.local_addr()?;
        let near = path.from.enter(|| connected(at))?;
        far.connect(near.local_addr()?)?;
        near.set_read_timeout(Some(PATIENCE))?;
        far.set_read_timeout(Some(PATIENCE))?;
        Ok(Self {
            near,
            far,
            exchanges: Series::default(),
            packets: Series::default(),
        })
    }

    fn turn(&mut self) -> Result<()> {
        let (near, far) = (&self.near, &self.far);
        let exchange =
            |count| (0..count).try_for_each(|_time| pass(near, far, 1).and_then(|()| pass(far, near, 1)));
        // The path before has displaced this one from the caches.
        exchange(SLICE / 4)?;
        self.exchanges.push(time(|| exchange(SLICE))?);
        self.packets.push(time(|| pass(near, far, SLICE))?);
        Ok(())
    }
}

/// Returns the time of a slice for each of its datagrams, in µs
fn time(slice: impl FnOnce() -> Result<()>) -> Result<f64> {
    let begun = Instant::now();
    slice()?;
    Ok(begun.elapsed().as_secs_f64() * 1e6 / f64::from(SLICE))
}

fn pass(from: &UdpSocket, to: &UdpSocket, count: u8) -> Result<()> {
    let mut datagram = [0; 64];
    (0..count).try_for_each(|_datagram| from.send(&datagram).map(drop))?;
    (0..count).try_for_each(|_datagram| to.recv(&mut datagram).map(drop).context("a datagram is lost"))
}
