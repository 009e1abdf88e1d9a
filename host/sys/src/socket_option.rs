//! Socket options for which `nix` has no function.
#![allow(unsafe_code)]

use std::os::fd::AsRawFd;

use libc::c_int;
use nix::errno::Errno;

/// Returns the value of an option, which consists of integers
pub fn get_option<const N: usize>(
    socket: &impl AsRawFd,
    level: c_int,
    option: c_int,
) -> Result<[u32; N], Errno> {
    let mut value = [[0; 4]; N];
    query_option(socket, level, option, value.as_flattened_mut())?;
    Ok(value.map(u32::from_ne_bytes))
}

/// Reads an option whose buffer also has the request
pub fn query_option(
    socket: &impl AsRawFd,
    level: c_int,
    option: c_int,
    buffer: &mut [u8],
) -> Result<(), Errno> {
    let mut length = libc::socklen_t::try_from(buffer.len()).map_err(|_too_long| Errno::EINVAL)?;
    // SAFETY: the kernel reads and writes at most `length` bytes of `buffer`; both outlive the call.
    Errno::result(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            level,
            option,
            buffer.as_mut_ptr().cast(),
            &raw mut length,
        )
    })
    .map(drop)
}

/// Sets an option
pub fn set_option<T>(socket: &impl AsRawFd, level: c_int, option: c_int, value: &T) -> Result<(), Errno> {
    // SAFETY: `value` outlives the call, and its length is given; the kernel rejects a wrong length.
    Errno::result(unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            option,
            std::ptr::from_ref(value).cast(),
            size_of::<T>() as libc::socklen_t,
        )
    })
    .map(drop)
}
