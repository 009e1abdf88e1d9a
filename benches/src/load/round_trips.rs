//! Requests of one byte, and their replies.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::PATIENCE;
use crate::path::Path;

/// Time limit of a reply; then the request counts as lost
const ANSWERED: Duration = Duration::from_millis(500);
/// Number of consecutive lost requests before the measurement fails
const LOST: u8 = 6;
const STARTED: Duration = Duration::from_millis(20);
/// Number of round trips before the measurement
const WARM_UP: u32 = 50;

/// Round-trip times in µs, in ascending order
#[derive(Debug)]
pub struct RoundTrips(Vec<f64>);

impl RoundTrips {
    pub(crate) fn new(mut times: Vec<f64>) -> Self {
        times.sort_by(f64::total_cmp);
        Self(times)
    }

    /// Returns a percentile
    pub fn percentile(&self, percent: usize) -> Option<f64> {
        let last = self.0.len().checked_sub(1)?;
        self.0.get(last * percent / 100).copied()
    }
}

/// Sends UDP requests of one byte, one at a time, for this duration
pub fn measure(path: &Path, lasts: Duration) -> Result<RoundTrips> {
    with_echo(path, |near| {
        let mut number = 0;
        for _time in 0..WARM_UP {
            round_trip(near, &mut number)?;
        }
        let mut times = Vec::new();
        let begun = Instant::now();
        // The end of one is the start of the next, so one clock reading per request is sufficient.
        let mut last = begun;
        while last.duration_since(begun) < lasts {
            round_trip(near, &mut number)?;
            let end = Instant::now();
            times.push(end.duration_since(last).as_secs_f64() * 1e6);
            last = end;
        }
        Ok(RoundTrips::new(times))
    })
}

/// Runs a function with a connected socket whose other end replies
pub(super) fn with_echo<T>(path: &Path, act: impl FnOnce(&UdpSocket) -> Result<T>) -> Result<T> {
    let far = path.to.enter(|| Ok(UdpSocket::bind((path.address, 0))?))?;
    far.set_read_timeout(Some(PATIENCE))?;
    let at = far.local_addr()?;
    let near = path.from.enter(|| connected(at))?;
    near.set_read_timeout(Some(ANSWERED))?;
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let echo = scope.spawn(|| answer(&far, &stop));
        // The first round trip must not include the start of the thread.
        std::thread::sleep(STARTED);
        let done = act(&near);
        stop.store(true, Ordering::Relaxed);
        let ended = echo
            .join()
            .map_err(|_panic| anyhow::anyhow!("the replying end panicked"))?;
        let value = done?;
        ended.map(|()| value)
    })
}

/// Sends requests of one byte, the number, until one is answered
///
/// The round trip includes the timeouts of lost requests, because a client has to wait for them as well.
pub(super) fn round_trip(near: &UdpSocket, number: &mut u8) -> Result<()> {
    for _time in 0..LOST {
        *number = number.wrapping_add(1);
        near.send(&[*number])?;
        if is_answered(near, *number)? {
            return Ok(());
        }
    }
    bail!("no reply to {LOST} requests")
}

/// Waits for the reply to this request; replies to earlier ones may still arrive
fn is_answered(near: &UdpSocket, number: u8) -> Result<bool> {
    let mut answer = [0; 8];
    loop {
        match near.recv(&mut answer) {
            Ok(length) if answer.get(..length) == Some(&[number]) => return Ok(true),
            Ok(_length) => {}
            Err(error) if is_timeout(&error) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
}

pub(super) fn connected(at: SocketAddr) -> Result<UdpSocket> {
    let near = UdpSocket::bind("0.0.0.0:0")?;
    near.connect(at)?;
    Ok(near)
}

fn answer(far: &UdpSocket, stop: &AtomicBool) -> Result<()> {
    let mut request = [0; 8];
    while !stop.load(Ordering::Relaxed) {
        match far.recv_from(&mut request) {
            Ok((length, from)) => {
                far.send_to(request.get(..length).unwrap_or_default(), from)?;
            }
            Err(error) if is_timeout(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn is_timeout(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut | std::io::ErrorKind::Interrupted
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_percentiles_of_sorted_times() {
        let times = RoundTrips((1..=101).map(f64::from).collect());
        assert_eq!(
            (times.percentile(50), times.percentile(99)),
            (Some(51.0), Some(100.0))
        );
        assert_eq!(RoundTrips(vec![]).percentile(50), None);
    }
}
