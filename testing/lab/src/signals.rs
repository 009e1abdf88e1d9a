//! Signals that end a program: it removes its resources before.

use std::task::Poll;

use anyhow::Result;
use tokio::signal::unix::{SignalKind, signal};

use crate::namespace::sweep_process;

/// Installs a handler for INT, TERM and HUP that removes all resources of this process and exits
pub fn clean_up_on_signals() -> Result<()> {
    on_signals(|signal| {
        if let Err(error) = sweep_process(std::process::id()) {
            eprintln!("cannot clean up: {error:#}");
        }
        std::process::exit(128 + signal.as_raw_value());
    })
}

/// Waits for signals with handlers: every child process would inherit blocked signals
pub fn on_signals(act: impl Fn(SignalKind) + Send + 'static) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let kinds = [
        SignalKind::interrupt(),
        SignalKind::terminate(),
        SignalKind::hangup(),
    ];
    let guard = runtime.enter();
    let mut streams = Vec::new();
    for kind in kinds {
        streams.push((kind, signal(kind)?));
    }
    drop(guard);
    std::thread::spawn(move || {
        let came = runtime.block_on(std::future::poll_fn(|context| {
            let mut ready = streams
                .iter_mut()
                .filter_map(|(kind, stream)| stream.poll_recv(context).is_ready().then_some(*kind));
            ready.next().map_or(Poll::Pending, Poll::Ready)
        }));
        act(came);
    });
    Ok(())
}
