//! Safe wrappers for the ioctls that this crate needs.
//!
//! Each one applies to the network namespace of its descriptor.
#![allow(unsafe_code)]

use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use libc::{c_int, c_ulong, c_void};
use model::IfName;
use nix::errno::Errno;

/// `NS_GET_NSTYPE`: the `CLONE_NEW*` flag of a namespace file
pub(crate) fn namespace_type(file: BorrowedFd<'_>) -> Result<c_int, Errno> {
    // SAFETY: this request has no argument, so it accesses no memory of this process.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::NS_GET_NSTYPE) })
}

/// `TUNSETIFF`: makes the file a queue of the device, which is created if it does not exist
pub(crate) fn tun_set_iff(file: BorrowedFd<'_>, name: &IfName, flags: c_int) -> Result<(), Errno> {
    let mut request = interface_request(name);
    request.ifr_ifru.ifru_flags = flags as libc::c_short;
    // SAFETY: `request` is an initialized ifreq that outlives the call; the kernel reads it and writes only
    // the name of the device back.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, &raw mut request) }).map(drop)
}

/// `TUNGETIFF`: returns the name of the device that the file is a queue of
pub(crate) fn tun_get_iff(file: BorrowedFd<'_>) -> Result<Option<IfName>, Errno> {
    // SAFETY: a zeroed ifreq is valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    // SAFETY: `request` is an initialized ifreq that outlives the call; the kernel writes name and flags.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNGETIFF, &raw mut request) })?;
    let name: Vec<u8> = request
        .ifr_name
        .iter()
        .map(|c| *c as u8)
        .take_while(|c| *c != 0)
        .collect();
    Ok(String::from_utf8(name).ok().and_then(|name| name.parse().ok()))
}

/// `TUNSETOWNER`: user who may open queues without `CAP_NET_ADMIN`; without an owner, every user may
pub(crate) fn tun_set_owner(file: BorrowedFd<'_>, owner: libc::uid_t) -> Result<(), Errno> {
    // SAFETY: this request takes its argument by value.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETOWNER, c_ulong::from(owner)) }).map(drop)
}

/// `TUNSETQUEUE`: detaches the file from the queues of its device; writes still work
pub(crate) fn tun_detach_queue(file: BorrowedFd<'_>) -> Result<(), Errno> {
    let request = libc::ifreq {
        ifr_name: [0; libc::IFNAMSIZ],
        ifr_ifru: libc::__c_anonymous_ifr_ifru {
            ifru_flags: libc::IFF_DETACH_QUEUE as libc::c_short,
        },
    };
    // SAFETY: `request` is an ifreq that outlives the call; the kernel copies it and reads the flags.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETQUEUE, &raw const request) }).map(drop)
}

/// `TUNSETVNETHDRSZ`: length of the header before each frame
pub(crate) fn tun_set_vnet_header_size(file: BorrowedFd<'_>, size: c_int) -> Result<(), Errno> {
    // SAFETY: the kernel reads one int, which outlives the call.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETVNETHDRSZ, &raw const size) }).map(drop)
}

/// `TUNSETOFFLOAD`: offloads that the reader of the device supports
pub(crate) fn tun_set_offload(file: BorrowedFd<'_>, offloads: libc::c_uint) -> Result<(), Errno> {
    // SAFETY: this request takes its argument by value.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD, c_ulong::from(offloads)) })
        .map(drop)
}

/// `TUNSETPERSIST`: keeps the device after its last file was closed
pub(crate) fn tun_set_persist(file: BorrowedFd<'_>, persist: bool) -> Result<(), Errno> {
    // SAFETY: this request takes its argument by value.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), libc::TUNSETPERSIST, c_ulong::from(persist)) })
        .map(drop)
}

/// `TUNGETDEVNETNS`: network namespace of the file's device
pub(crate) fn tun_device_netns(file: BorrowedFd<'_>) -> Result<OwnedFd, Errno> {
    // SAFETY: this request has no argument, so it accesses no memory of this process.
    let fd = Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), TUNGETDEVNETNS) })?;
    // SAFETY: the kernel just opened `fd` for this process, and there is no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

pub(crate) fn interface_request(name: &IfName) -> libc::ifreq {
    let mut ifr_name = [0; libc::IFNAMSIZ];
    for (to, from) in ifr_name.iter_mut().zip(name.as_str().bytes()) {
        *to = from as libc::c_char;
    }
    libc::ifreq {
        ifr_name,
        ifr_ifru: libc::__c_anonymous_ifr_ifru {
            ifru_data: std::ptr::null_mut::<c_void>().cast(),
        },
    }
}

/// `_IO('T', 227)` of linux/if_tun.h (Linux 5.2)
const TUNGETDEVNETNS: libc::Ioctl = 0x54e3;
