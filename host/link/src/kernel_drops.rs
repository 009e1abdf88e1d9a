//! Packets that the kernel drops, by device and reason.
//!
//! ```text
//!  kernel: kfree_skb ─► a program of 45 instructions ─► map: namespace, device, reason ─► number of packets
//! ```
//! The program runs only while a [`KernelDrops`] exists. It needs Linux 5.17, which introduced the reasons, and
//! `CAP_SYS_ADMIN`, or `CAP_BPF` with `CAP_PERFMON`. Interface: bpf(2), and include/uapi/linux/bpf.h.
#![allow(unsafe_code)]

mod btf;

use std::collections::BTreeMap;
use std::io;
use std::mem::size_of;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

use self::btf::Btf;

const TYPES: &str = "/sys/kernel/btf/vmlinux";

/// Maximum number of combinations of device and reason; the kernel replaces the oldest
const ENTRIES: u32 = 1024;

/// A program in the kernel that counts dropped packets
#[derive(Debug)]
pub struct KernelDrops {
    map: OwnedFd,
    /// The program ends with its link.
    _link: OwnedFd,
    /// Names of the reasons
    reasons: BTreeMap<u32, String>,
}

/// Dropped packets of one device, for one reason
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KernelDrop {
    /// Network namespace; see [`NetnsId::inode`](crate::NetnsId::inode)
    pub netns: u64,
    /// Index of the device in that namespace
    pub device: u32,
    /// Reason of the kernel, such as `NETFILTER_DROP`; see `enum skb_drop_reason`
    pub reason: String,
    /// Number of packets
    pub packets: u64,
}

/// Key of the map
#[repr(C)]
#[derive(Debug, Clone, Copy, Default)]
struct Key {
    netns: u32,
    device: u32,
    reason: u32,
}

impl KernelDrops {
    /// Starts to count, in all network namespaces
    ///
    /// Reads the types of the kernel, some megabytes: do not call it in an asynchronous task.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the kernel has no reasons or does not describe its types, `PermissionDenied` without the
    /// capabilities.
    pub fn open() -> io::Result<Self> {
        let data = std::fs::read(TYPES)?;
        let unsupported = || io::Error::from(io::ErrorKind::Unsupported);
        let types = Btf::parse(&data).ok_or_else(unsupported)?;
        let names = types.names("skb_drop_reason").ok_or_else(unsupported)?;
        let places = Places::find(&types).ok_or_else(unsupported)?;
        let map = create_map()?;
        let program = load(&program(&places, map.as_raw_fd()))?;
        let link = attach(&program)?;
        let reasons = names.into_iter().map(|(reason, name)| {
            let name = name
                .trim_start_matches("SKB_DROP_REASON_")
                .trim_start_matches("SKB_");
            (reason, name.to_owned())
        });
        Ok(Self {
            map,
            _link: link,
            reasons: reasons.collect(),
        })
    }

    /// Returns the packets that were dropped since the start
    pub fn read(&self) -> io::Result<Vec<KernelDrop>> {
        let mut drops = Vec::new();
        let mut key = None;
        // The kernel changes the map meanwhile, so the end is not certain.
        for _ in 0..2 * ENTRIES {
            let Some(next) = self.next_key(key.as_ref())? else {
                break;
            };
            key = Some(next);
            if let Some(packets) = self.look_up(&next)? {
                let reason = self.reasons.get(&next.reason);
                drops.push(KernelDrop {
                    netns: next.netns.into(),
                    device: next.device,
                    reason: reason.cloned().unwrap_or_else(|| next.reason.to_string()),
                    packets,
                });
            }
        }
        Ok(drops)
    }

    fn next_key(&self, key: Option<&Key>) -> io::Result<Option<Key>> {
        let mut next = Key::default();
        let attribute = MapElement {
            map: self.map.as_raw_fd(),
            key: key.map_or(0, address),
            value: address_of_mut(&mut next),
            ..MapElement::default()
        };
        // SAFETY: `key` is zero or a key, and the kernel writes a key to `next`.
        found(unsafe { bpf(MAP_GET_NEXT_KEY, &attribute) }).map(|is_found| is_found.then_some(next))
    }

    fn look_up(&self, key: &Key) -> io::Result<Option<u64>> {
        let mut packets = 0_u64;
        let attribute = MapElement {
            map: self.map.as_raw_fd(),
            key: address(key),
            value: address_of_mut(&mut packets),
            ..MapElement::default()
        };
        // SAFETY: `key` is a key, and the kernel writes a value of 8 bytes to `packets`.
        found(unsafe { bpf(MAP_LOOKUP_ELEM, &attribute) }).map(|is_found| is_found.then_some(packets))
    }
}

/// Places of the fields that the program reads
struct Places {
    /// In a packet: its device
    device: i32,
    /// In a device: its index
    index: i32,
    /// In a device: its namespace
    netns: i32,
    /// In a namespace: its number
    number: i32,
}

impl Places {
    fn find(types: &Btf<'_>) -> Option<Self> {
        let place = |path: &[&str]| i32::try_from(types.offset(path)?).ok();
        Some(Self {
            device: place(&["sk_buff", "dev"])?,
            index: place(&["net_device", "ifindex"])?,
            netns: place(&["net_device", "nd_net", "net"])?,
            number: place(&["net", "ns", "inum"])?,
        })
    }
}

/// An instruction: operation, registers, jump or place, constant
#[repr(C)]
#[derive(Debug, Clone, Copy)]
struct Instruction {
    code: u8,
    /// Destination in the lower half, source in the upper one
    registers: u8,
    offset: i16,
    constant: i32,
}

const fn step(code: u8, destination: u8, source: u8, offset: i16, constant: i32) -> Instruction {
    Instruction {
        code,
        registers: source << 4 | destination,
        offset,
        constant,
    }
}

/// Places on the stack, below register 10
const KEY: i32 = -16;
const POINTER: i32 = -24;
const ONE: i32 = -32;

/// Returns the program, which is called with the arguments of the trace point: packet, place in the kernel, reason
fn program(places: &Places, map: RawFd) -> Vec<Instruction> {
    // Copies `size` bytes at `source + offset` to the stack, and ends the program if they cannot be read.
    let copy = |to: i32, size: i32, source: u8, offset: i32| {
        [
            step(MOVE, 1, 10, 0, 0),
            step(ADD, 1, 0, 0, to),
            step(MOVE_CONSTANT, 2, 0, 0, size),
            step(MOVE, 3, source, 0, 0),
            step(ADD, 3, 0, 0, offset),
            step(CALL, 0, 0, 0, PROBE_READ_KERNEL),
            // To the two instructions of the end, which follow
            step(JUMP_IF_EQUAL, 0, 0, 2, 0),
            step(MOVE_CONSTANT, 0, 0, 0, 0),
            step(EXIT, 0, 0, 0, 0),
        ]
    };
    let load_map = [step(LOAD_CONSTANT, 1, 1, 0, map), step(0, 0, 0, 0, 0)];
    let key = [step(MOVE, 2, 10, 0, 0), step(ADD, 2, 0, 0, KEY)];
    let mut program = vec![
        step(LOAD, 6, 1, 0, 0),
        step(LOAD, 7, 1, 16, 0),
        step(STORE_WORD, 10, 7, KEY as i16 + 8, 0),
    ];
    program.extend(copy(POINTER, 8, 6, places.device));
    program.push(step(LOAD, 8, 10, POINTER as i16, 0));
    program.extend(copy(KEY + 4, 4, 8, places.index));
    program.extend(copy(POINTER, 8, 8, places.netns));
    program.push(step(LOAD, 8, 10, POINTER as i16, 0));
    program.extend(copy(KEY, 4, 8, places.number));
    program.extend(load_map);
    program.extend(key);
    program.extend([
        step(CALL, 0, 0, 0, LOOK_UP),
        // To the insertion
        step(JUMP_IF_EQUAL, 0, 0, 4, 0),
        step(MOVE_CONSTANT, 1, 0, 0, 1),
        step(ATOMIC_ADD, 0, 1, 0, 0),
        step(MOVE_CONSTANT, 0, 0, 0, 0),
        step(EXIT, 0, 0, 0, 0),
        step(STORE_CONSTANT, 10, 0, ONE as i16, 1),
    ]);
    program.extend(load_map);
    program.extend(key);
    program.extend([
        step(MOVE, 3, 10, 0, 0),
        step(ADD, 3, 0, 0, ONE),
        step(MOVE_CONSTANT, 4, 0, 0, 0),
        step(CALL, 0, 0, 0, UPDATE),
        step(MOVE_CONSTANT, 0, 0, 0, 0),
        step(EXIT, 0, 0, 0, 0),
    ]);
    program
}

// Operations (linux/bpf_common.h and linux/bpf.h)
const LOAD: u8 = 0x79;
const LOAD_CONSTANT: u8 = 0x18;
const STORE_WORD: u8 = 0x63;
const STORE_CONSTANT: u8 = 0x7a;
const ATOMIC_ADD: u8 = 0xdb;
const ADD: u8 = 0x07;
const MOVE: u8 = 0xbf;
const MOVE_CONSTANT: u8 = 0xb7;
const JUMP_IF_EQUAL: u8 = 0x15;
const CALL: u8 = 0x85;
const EXIT: u8 = 0x95;

// Functions of the kernel
const LOOK_UP: i32 = 1;
const UPDATE: i32 = 2;
const PROBE_READ_KERNEL: i32 = 113;

// Commands of bpf(2)
const MAP_CREATE: libc::c_int = 0;
const MAP_LOOKUP_ELEM: libc::c_int = 1;
const MAP_GET_NEXT_KEY: libc::c_int = 4;
const PROG_LOAD: libc::c_int = 5;
const RAW_TRACEPOINT_OPEN: libc::c_int = 17;

/// `BPF_MAP_TYPE_LRU_HASH`
const LRU_HASH: u32 = 9;
/// `BPF_PROG_TYPE_RAW_TRACEPOINT`
const RAW_TRACEPOINT: u32 = 17;

#[repr(C)]
#[derive(Default)]
struct Map {
    kind: u32,
    key_size: u32,
    value_size: u32,
    max_entries: u32,
    flags: u32,
}

#[repr(C)]
#[derive(Default)]
struct MapElement {
    map: RawFd,
    _padding: u32,
    key: u64,
    value: u64,
    flags: u64,
}

#[repr(C)]
#[derive(Default)]
struct Program {
    kind: u32,
    instruction_count: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    kernel_version: u32,
    flags: u32,
}

#[repr(C)]
struct TracePoint {
    name: u64,
    program: RawFd,
    _padding: u32,
}

fn create_map() -> io::Result<OwnedFd> {
    let attribute = Map {
        kind: LRU_HASH,
        key_size: size_of::<Key>() as u32,
        value_size: size_of::<u64>() as u32,
        max_entries: ENTRIES,
        flags: 0,
    };
    // SAFETY: the attribute has no pointers.
    owned(unsafe { bpf(MAP_CREATE, &attribute) })
}

fn load(instructions: &[Instruction]) -> io::Result<OwnedFd> {
    // The kernel offers `bpf_probe_read_kernel` only to programs under this license; this one is available under both.
    let license = c"Dual MIT/GPL";
    let attribute = Program {
        kind: RAW_TRACEPOINT,
        instruction_count: instructions.len() as u32,
        instructions: instructions.as_ptr().expose_provenance() as u64,
        license: license.as_ptr().expose_provenance() as u64,
        ..Program::default()
    };
    // SAFETY: the kernel reads the instructions and the license, which outlive the call.
    owned(unsafe { bpf(PROG_LOAD, &attribute) })
}

fn attach(program: &OwnedFd) -> io::Result<OwnedFd> {
    let attribute = TracePoint {
        name: c"kfree_skb".as_ptr().expose_provenance() as u64,
        program: program.as_raw_fd(),
        _padding: 0,
    };
    // SAFETY: the kernel reads the name, which outlives the call.
    owned(unsafe { bpf(RAW_TRACEPOINT_OPEN, &attribute) })
}

/// Calls bpf(2)
///
/// # Safety
///
/// All addresses in the attribute must be valid for the command.
unsafe fn bpf<T>(command: libc::c_int, attribute: &T) -> io::Result<libc::c_long> {
    // SAFETY: the kernel reads `size_of::<T>()` bytes of the attribute; the caller guarantees the rest.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, &raw const *attribute, size_of::<T>()) };
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(result)
    }
}

fn owned(result: io::Result<libc::c_long>) -> io::Result<OwnedFd> {
    // SAFETY: the kernel has just created the descriptor, and nothing else owns it.
    result.map(|fd| unsafe { OwnedFd::from_raw_fd(fd as RawFd) })
}

fn found(result: io::Result<libc::c_long>) -> io::Result<bool> {
    match result {
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(false),
        result => result.map(|_zero| true),
    }
}

fn address<T>(value: &T) -> u64 {
    (&raw const *value).expose_provenance() as u64
}

fn address_of_mut<T>(value: &mut T) -> u64 {
    (&raw mut *value).expose_provenance() as u64
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use super::*;

    #[test]
    #[cfg_attr(
        not(all(has_root, has_drop_reasons)),
        ignore = "needs root, and a kernel that traces drops"
    )]
    fn counts_packets_to_a_closed_port() {
        let drops = KernelDrops::open().unwrap();
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let closed = {
            let other = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            other.local_addr().unwrap()
        };
        for _ in 0..3 {
            // The kernel reports the closed port with the next call.
            let _refused = socket.send_to(b"lost", closed);
            let _refused = socket.send_to(b"lost", closed);
        }
        let found = drops.read().unwrap();
        let loopback = nix::net::if_::if_nametoindex("lo").unwrap();
        let netns = crate::Netns::current().unwrap().id().inode();
        let is_lost =
            |drop: &&KernelDrop| drop.netns == netns && drop.device == loopback && drop.reason == "NO_SOCKET";
        let lost = found.iter().find(is_lost);
        assert!(lost.is_some_and(|lost| lost.packets >= 3), "{found:?}");
    }
}
