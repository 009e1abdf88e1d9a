//! The control port.

use std::time::{Duration, Instant};

use diagnosis::PerfGate;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::Input;
use crate::driver::port_guard::PortGuard;

/// Pause of the control port before it accepts again after the process ran out of descriptors
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Accepts control connections for as long as the process runs
///
/// Closes connections from containers before any byte is read or sent.
pub(crate) async fn accept(
    listener: TcpListener,
    port_guard: PortGuard,
    perf_gate: PerfGate,
    inputs: mpsc::Sender<Input>,
    stop: CancellationToken,
) {
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, remote)) => {
                let Ok(local) = stream.local_addr() else { continue };
                if !port_guard.accepts(local, remote, Instant::now()) {
                    continue;
                }
                let Some(stream) = perf_gate.pass(stream).await else {
                    continue;
                };
                if inputs.send(Input::Accepted { stream }).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                log::warn!("cannot accept control connections: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}
