//! The commands of bpf(2) that aya lacks. Each struct is the start of a variant of `union bpf_attr`.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd};

use aya::Pod;
use aya::maps::{HashMap, IterableMap as _, MapData};
use nix::errno::Errno;
use sys::bpf;

// linux/bpf.h
const BPF_PROG_ATTACH: i32 = 8;
const BPF_PROG_DETACH: i32 = 9;
const BPF_PROG_QUERY: i32 = 16;
const BPF_MAP_LOOKUP_BATCH: i32 = 24;
const BPF_F_REPLACE: u32 = 1 << 2;
const BPF_F_BEFORE: u32 = 1 << 3;
const BPF_MPROG_MAX: usize = 64;

/// Number of values in one reading
const BATCH: usize = 256;

/// A hook of `tcx`, with its number in `enum bpf_attach_type`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hook {
    Ingress = 46,
    Egress = 47,
}

/// The place of a program among those of a hook
#[derive(Debug, Clone, Copy)]
pub(super) enum Position<'a> {
    First,
    Last,
    /// In place of this program; only this takes no grace period of RCU
    Replacing(BorrowedFd<'a>),
}

#[repr(C)]
struct Attachment {
    device: u32,
    program: i32,
    hook: u32,
    flags: u32,
    replaced: i32,
}

#[repr(C)]
#[derive(Default)]
struct Query {
    device: u32,
    hook: u32,
    flags: [u32; 2],
    ids: u64,
    count: u32,
    /// The kernel writes the revision to the end of these, whatever size it is told
    rest: [u32; 9],
}

#[repr(C)]
struct Batch {
    from: u64,
    next: u64,
    keys: u64,
    values: u64,
    count: u32,
    map: i32,
}

/// Attaches a program without a link, so that it stays when this process ends
pub(super) fn attach(
    device: u32,
    hook: Hook,
    program: BorrowedFd<'_>,
    position: Position<'_>,
) -> io::Result<()> {
    let (flags, replaced) = match position {
        Position::First => (BPF_F_BEFORE, 0),
        Position::Last => (0, 0),
        Position::Replacing(old) => (BPF_F_REPLACE, old.as_raw_fd()),
    };
    let mut request = Attachment {
        flags,
        replaced,
        ..Attachment::new(device, hook, program)
    };
    // SAFETY: the request has no pointers.
    unsafe { bpf(BPF_PROG_ATTACH, &mut request) }?;
    Ok(())
}

/// Removes such a program
pub(super) fn detach(device: u32, hook: Hook, program: BorrowedFd<'_>) -> io::Result<()> {
    // SAFETY: the request has no pointers.
    unsafe { bpf(BPF_PROG_DETACH, &mut Attachment::new(device, hook, program)) }?;
    Ok(())
}

/// Returns the ids of the programs of a hook, in the order in which they run
pub(super) fn program_ids(device: u32, hook: Hook) -> io::Result<Vec<u32>> {
    let mut ids = [0_u32; BPF_MPROG_MAX];
    let mut request = Query {
        device,
        hook: hook as u32,
        ids: ids.as_mut_ptr() as u64,
        count: BPF_MPROG_MAX as u32,
        ..Query::default()
    };
    // SAFETY: `ids` has room for `count` numbers, and the request has all fields that the kernel writes.
    unsafe { bpf(BPF_PROG_QUERY, &mut request) }?;
    Ok(ids.into_iter().take(request.count as usize).collect())
}

/// Passes on each value of a hash map; unlike a walk by keys, it never starts over after a removal
pub(super) fn for_each_value<V: Pod + Default>(
    map: &HashMap<MapData, u64, V>,
    mut each: impl FnMut(&V),
) -> io::Result<()> {
    let mut keys = vec![0_u64; BATCH];
    let mut values = vec![V::default(); BATCH];
    let mut bucket = 0_u32;
    loop {
        let cursor = &raw mut bucket as u64;
        let mut request = Batch {
            from: cursor,
            next: cursor,
            keys: keys.as_mut_ptr() as u64,
            values: values.as_mut_ptr() as u64,
            count: BATCH as u32,
            map: map.map().fd().as_fd().as_raw_fd(),
        };
        // SAFETY: both vectors have room for `count` entries, whose sizes aya has compared with those of the map. The
        // cursor of a hash map is a `u32`.
        let is_last = match unsafe { bpf(BPF_MAP_LOOKUP_BATCH, &mut request) } {
            Ok(_zero) => false,
            Err(Errno::ENOENT) => true,
            Err(error) => return Err(error.into()),
        };
        values.iter().take(request.count as usize).for_each(&mut each);
        if is_last {
            return Ok(());
        }
    }
}

impl Attachment {
    fn new(device: u32, hook: Hook, program: BorrowedFd<'_>) -> Self {
        Self {
            device,
            program: program.as_raw_fd(),
            hook: hook as u32,
            flags: 0,
            replaced: 0,
        }
    }
}
