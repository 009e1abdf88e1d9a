//! Open files that arrive over a unix socket.

#![allow(unsafe_code)]

use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};

/// `SCM_MAX_FD`: with room for as many, no message is truncated
const MAX_FILES: usize = 253;

/// Receives one message; returns its length, and the files that came with it
pub fn receive_files(socket: &UnixStream, buffer: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut parts = [IoSliceMut::new(buffer)];
    let mut control = nix::cmsg_space!([RawFd; MAX_FILES]);
    let received = recvmsg::<()>(
        socket.as_raw_fd(),
        &mut parts,
        Some(&mut control),
        MsgFlags::MSG_CMSG_CLOEXEC,
    )?;
    let mut files = Vec::new();
    for message in received.cmsgs()? {
        if let ControlMessageOwned::ScmRights(descriptors) = message {
            for descriptor in descriptors {
                // SAFETY: the kernel has just opened the descriptor for this call, so it has no other owner.
                files.push(unsafe { OwnedFd::from_raw_fd(descriptor) });
            }
        }
    }
    Ok((received.bytes, files))
}
