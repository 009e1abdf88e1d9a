//! Helpers for loading programs into the kernel with aya.

pub mod accelerator;
pub(crate) mod kernel_drops;

use std::error::Error;
use std::{io, iter};

/// Returns the error of the system call behind an error of aya, because callers decide by its number
pub(crate) fn to_io_error(error: &(dyn Error + 'static)) -> io::Error {
    log::debug!("BPF: {error}");
    let mut causes = iter::successors(Some(error), |&error| error.source());
    match causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error()) {
        Some(number) => io::Error::from_raw_os_error(number),
        None => io::ErrorKind::Unsupported.into(),
    }
}

/// Runs `work`, and returns the memory that it has freed to the kernel
///
/// musl does so by itself. glibc would keep tens of megabytes: after it has freed one large block, it raises its limits
/// for the size of free memory, unless the process has set one.
#[allow(unsafe_code)]
pub(crate) fn returning_memory<T>(work: impl FnOnce() -> T) -> T {
    // SAFETY: the call takes the allocator's lock, and sets a limit to its initial value.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 128 << 10)
    };
    let result = work();
    // SAFETY: the call takes the allocator's locks, and touches only free memory.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0)
    };
    result
}
