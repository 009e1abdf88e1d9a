//! Signals that a service handles.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::log_file;

/// Signal handlers: SIGTERM, SIGINT and SIGQUIT stop the program; SIGHUP reloads its files
#[derive(Debug)]
pub struct Signals {
    end: [Signal; 3],
    reload: Signal,
}

impl Signals {
    /// Installs the handlers; requires the context of a Tokio runtime
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            end: [
                signal(SignalKind::terminate())?,
                signal(SignalKind::interrupt())?,
                signal(SignalKind::quit())?,
            ],
            reload: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for a signal to stop; on each SIGHUP, reopens the log file and calls `reload`
    pub async fn wait_for_end(&mut self, mut reload: impl FnMut()) {
        let [terminate, interrupt, quit] = &mut self.end;
        loop {
            tokio::select! {
                _ = terminate.recv() => return,
                _ = interrupt.recv() => return,
                _ = quit.recv() => return,
                _ = self.reload.recv() => {
                    log_file::open_again();
                    reload();
                }
            }
        }
    }
}
