//! Small datagrams at the maximum rate.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::sys::socket::{setsockopt, sockopt};

use super::batch::{BATCH, Batch};
use super::round_trips::connected;
use super::{PATIENCE, RECEIVE_BUFFER};
use crate::path::Path;

const PAYLOAD: usize = 64;

/// Interval of the receiver; its buffer holds many times the packets of this time
const NOW_AND_THEN: Duration = Duration::from_millis(1);

/// Time before the measurement, until flows, stations and buffers exist
const WARM_UP: Duration = Duration::from_millis(200);

const QUIET: Duration = Duration::from_millis(200);
const QUIET_WITHIN: Duration = Duration::from_secs(4);

/// Returns the number of datagrams of 64 bytes received per second from a sender at its maximum speed
pub fn per_second(path: &Path, lasts: Duration) -> Result<f64> {
    let far = path.to.enter(|| Ok(UdpSocket::bind((path.address, 0))?))?;
    setsockopt(&far, sockopt::RcvBufForce, &RECEIVE_BUFFER)?;
    let at = far.local_addr()?;
    let near = path.from.enter(|| connected(at))?;
    near.set_write_timeout(Some(PATIENCE))?;
    let (stop, gone, received) = (AtomicBool::new(false), AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let receiver = scope.spawn(|| receive(&far, &gone, &received));
        let sender = scope.spawn(|| send(&near, &stop));
        std::thread::sleep(WARM_UP);
        let (begun, before) = (Instant::now(), received.load(Ordering::Relaxed));
        std::thread::sleep(lasts);
        let (count, took) = (received.load(Ordering::Relaxed) - before, begun.elapsed());
        stop.store(true, Ordering::Relaxed);
        await_quiet(&received);
        gone.store(true, Ordering::Relaxed);
        for end in [sender, receiver] {
            end.join()
                .map_err(|_panic| anyhow::anyhow!("the sender or the receiver panicked"))??;
        }
        ensure!(count > 0, "no datagram arrived");
        Ok(u32::try_from(count).context("too many datagrams")?)
            .map(|count| f64::from(count) / took.as_secs_f64())
    })
}

/// Waits until no more packets arrive: remaining packets in queues would disturb the next measurement
fn await_quiet(received: &AtomicU64) {
    let until = Instant::now() + QUIET_WITHIN;
    let mut last = received.load(Ordering::Relaxed);
    while Instant::now() < until {
        std::thread::sleep(QUIET);
        let count = received.load(Ordering::Relaxed);
        if count == last {
            return;
        }
        last = count;
    }
}

fn send(near: &UdpSocket, stop: &AtomicBool) -> Result<()> {
    let mut batch = Batch::new();
    let payload = [0x5a; PAYLOAD];
    while !stop.load(Ordering::Relaxed) {
        let payloads = std::iter::repeat_n(payload.as_slice(), BATCH);
        if batch.send(near, payloads)? == 0 {
            std::thread::yield_now();
        }
    }
    Ok(())
}

/// If packets arrive one by one, the kernel wakes a waiting receiver for every packet, and in a virtual machine this
/// costs more than the packet itself. So this receiver polls instead.
fn receive(far: &UdpSocket, stop: &AtomicBool, received: &AtomicU64) -> Result<()> {
    let mut batch = Batch::new();
    while !stop.load(Ordering::Relaxed) {
        let count = batch.drain(far)?;
        received.fetch_add(u64::try_from(count)?, Ordering::Relaxed);
        if count < BATCH {
            std::thread::sleep(NOW_AND_THEN);
        }
    }
    Ok(())
}
