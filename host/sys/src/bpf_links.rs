//! The links by which BPF programs are attached, in all namespaces (bpf(2)).
#![allow(unsafe_code)]

use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};

use libc::c_int;
use nix::errno::Errno;

// linux/bpf.h
const BPF_OBJ_GET_INFO_BY_FD: c_int = 15;
const BPF_LINK_GET_FD_BY_ID: c_int = 30;
const BPF_LINK_GET_NEXT_ID: c_int = 31;
const BPF_LINK_TYPE_NETFILTER: u32 = 10;

/// The id of a link; later links have higher ones, and none has 0
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BpfLink(pub u32);

/// The place of a program in the packet filter
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NetfilterHook {
    /// One of the constants `NFPROTO_*`
    pub family: u32,
    /// One of the constants `NF_INET_*`
    pub number: u32,
}

#[repr(C)]
struct InfoRequest {
    descriptor: c_int,
    length: u32,
    address: u64,
}

impl BpfLink {
    /// Returns the link with the next higher id
    pub fn following(self) -> Result<Option<Self>, Errno> {
        let mut ids = [self.0, 0];
        // SAFETY: the request has no pointers.
        match unsafe { bpf(BPF_LINK_GET_NEXT_ID, &mut ids) } {
            Ok(_zero) => Ok(Some(Self(ids[1]))),
            // The latter two come from kernels without links.
            Err(Errno::ENOENT | Errno::EINVAL | Errno::ENOSYS) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the hook; none if the link is gone or of another type, and `EAGAIN` while it is being created
    pub fn netfilter_hook(self) -> Result<Option<NetfilterHook>, Errno> {
        // SAFETY: the request has no pointers.
        let link = match unsafe { bpf(BPF_LINK_GET_FD_BY_ID, &mut [self.0]) } {
            // SAFETY: the descriptor is new, and has no other owner.
            Ok(descriptor) => unsafe { OwnedFd::from_raw_fd(descriptor) },
            Err(Errno::ENOENT) => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut info = [0_u32; 6];
        let mut request = InfoRequest {
            descriptor: link.as_raw_fd(),
            length: size_of_val(&info) as u32,
            address: info.as_mut_ptr() as u64,
        };
        // SAFETY: `info` has the given length and outlives the call; the pointers that some types have in it are null.
        unsafe { bpf(BPF_OBJ_GET_INFO_BY_FD, &mut request) }?;
        let [kind, _id, _program, _padding, family, number] = info;
        Ok((kind == BPF_LINK_TYPE_NETFILTER).then_some(NetfilterHook { family, number }))
    }
}

/// Calls bpf(2)
///
/// # Safety
///
/// `request` is the start of `bpf_attr` for the command, with all fields that the kernel writes, and valid pointers.
pub unsafe fn bpf<T>(command: c_int, request: &mut T) -> Result<c_int, Errno> {
    // SAFETY: the caller vouches for the request.
    let result = unsafe {
        libc::syscall(
            libc::SYS_bpf,
            command,
            std::ptr::from_mut(request),
            size_of::<T>(),
        )
    };
    Errno::result(result).map(|value| value as c_int)
}
