//! Work on several items at the same time.

use anyhow::{Result, anyhow};

/// Runs a function for all items, each on its own thread; returns the results in their order, or the first error
pub fn at_once<I: Sync, T: Send>(items: &[I], act: impl Fn(&I) -> Result<T> + Sync) -> Result<Vec<T>> {
    let act = &act;
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(move || act(item))).collect();
        let ended = threads.into_iter().map(|thread| thread.join());
        ended
            .map(|ended| ended.map_err(|_panic| anyhow!("a thread panicked"))?)
            .collect()
    })
}
