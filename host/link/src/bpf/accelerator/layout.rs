//! The structs of `tables.h`, which explains their fields. aya compares their sizes with those of the maps.

use aya::Pod;

use crate::devices::tunnels::Counter;

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawTerms {
    pub(super) deadline: u64,
    pub(super) hop_life: u64,
    pub(super) switched_life: u64,
    pub(super) routed_life: u64,
    pub(super) outside_life: u64,
    pub(super) hop_epoch: u32,
    pub(super) flow_epoch: u32,
    pub(super) switch_device: u32,
    pub(super) first_port: u32,
    pub(super) ports: u32,
    pub(super) serves_only_busy: u16,
    pub(super) coarsens_hashes: u16,
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawLease {
    pub(super) asked: u64,
    epoch: u32,
    size: u32,
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RawEnds {
    pub(super) vni: [u8; 4],
    pub(super) source: [u8; 4],
    pub(super) destination: [u8; 4],
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RawHopKey {
    pub(super) device: u32,
    ends: RawEnds,
    marks: [u32; 2],
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RawHopRoute {
    pub(super) key: RawHopKey,
    pub(super) ends: RawEnds,
    pub(super) port: u16,
    pub(super) is_received: u16,
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawHop {
    pub(super) route: RawHopRoute,
    pub(super) is_admitted: u32,
    pub(super) exit: u32,
    pub(super) at_exit: [u32; 2],
    pub(super) lease: RawLease,
    pub(super) outer: [u64; 6],
}

/// `struct pattern`: headers from two bytes before the destination's MAC address on
#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawPattern {
    end_of_vni: [u8; 2],
    pub(super) destination: [u8; 6],
    pub(super) source: [u8; 6],
    ethertype: [u8; 2],
    /// The IP header and the ports, in the rows of the RFCs' diagrams
    pub(super) rows: [[u8; 4]; 12],
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawRoute {
    pub(super) id: u64,
    pub(super) twin: u64,
    pub(super) entry: u32,
    pub(super) exit: u32,
    pub(super) card: u32,
    pub(super) is_from_tunnel: u8,
    pub(super) is_to_tunnel: u8,
    is_translated: u8,
    pub(super) course: u8,
    pub(super) before: RawPattern,
    pub(super) after: RawPattern,
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawCount {
    packets: u64,
    bytes: u64,
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawFlow {
    pub(super) route: RawRoute,
    pub(super) life: u64,
    pub(super) class: u64,
    pub(super) expiry: u64,
    pub(super) lease: RawLease,
    pub(super) tickets: [u16; 2],
    pub(super) hop: u16,
    pub(super) is_to_endpoint: u16,
    pub(super) at_exit: [u32; 2],
    pub(super) counts: [RawCount; 3],
}

#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RawTail {
    pub(super) id: u64,
    pub(super) twin: u64,
    pub(super) time: u64,
    pub(super) end: u32,
    pub(super) acknowledgment: u32,
    pub(super) window: u16,
    pub(super) has_segment: u8,
    pub(super) has_data: u8,
    pub(super) repetitions: u8,
    pub(super) gaps: u8,
    pub(super) is_reset: u8,
    pub(super) is_reopened: u8,
    pub(super) patience: u64,
    pub(super) headers: RawPattern,
}

impl From<RawCount> for Counter {
    fn from(RawCount { packets, bytes }: RawCount) -> Self {
        Self { packets, bytes }
    }
}

macro_rules! plain_data {
    ($($name:ty),*) => {$(
        // SAFETY: the struct has the layout of C and no padding, and only integers, for which all bytes are valid.
        unsafe impl Pod for $name {}
    )*};
}

plain_data!(
    RawTerms,
    RawHopKey,
    RawHopRoute,
    RawHop,
    RawRoute,
    RawCount,
    RawFlow,
    RawTail
);

/// Reads a struct from the start of these bytes
pub(super) fn read<T: Pod>(bytes: &[u8]) -> Option<T> {
    let bytes = bytes.get(..size_of::<T>())?;
    // SAFETY: the slice has the size of `T`, and all bytes are valid for a `Pod`.
    Some(unsafe { bytes.as_ptr().cast::<T>().read_unaligned() })
}
