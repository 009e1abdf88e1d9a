//! Packets that the kernel drops, by device and reason.
//!
//! ```text
//!  kernel: kfree_skb ─► kernel_drops/count.bpf.c ─► map: namespace, device, reason ─► number of packets
//! ```
//! The program runs only while a [`KernelDrops`] exists. It needs Linux 5.17, which introduced the reasons, and
//! `CAP_SYS_ADMIN`, or `CAP_BPF` with `CAP_PERFMON`.

mod btf;

use std::collections::BTreeMap;
use std::error::Error;
use std::{fs, io};

use aya::maps::{HashMap, MapData};
use aya::programs::RawTracePoint;
use aya::programs::raw_trace_point::RawTracePointLink;
use aya::{Btf, EbpfLoader, Endianness};

use crate::bpf::{returning_memory, to_io_error};

const TYPES: &str = "/sys/kernel/btf/vmlinux";

/// Maximum number of combinations of device and reason; the kernel replaces the oldest
const ENTRIES: u32 = 1024;

/// Numbers of packets by namespace, device and reason
type Counts = HashMap<MapData, [u32; 3], u64>;

/// A program in the kernel that counts dropped packets
#[derive(Debug)]
pub struct KernelDrops {
    counts: Counts,
    /// The program ends with its link.
    _link: RawTracePointLink,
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

impl KernelDrops {
    /// Starts to count, in all network namespaces
    ///
    /// Reads the types of the kernel, some megabytes: do not call it in an asynchronous task.
    ///
    /// # Errors
    ///
    /// `NotFound` if the kernel does not describe its types, `Unsupported` if it has no reasons, `PermissionDenied`
    /// without the capabilities.
    pub fn open() -> io::Result<Self> {
        returning_memory(|| {
            let types = fs::read(TYPES)?;
            let names = btf::enumerators(&types, "skb_drop_reason").ok_or(io::ErrorKind::Unsupported)?;
            let reasons = names.into_iter().map(|(reason, name)| {
                let name = name
                    .trim_start_matches("SKB_DROP_REASON_")
                    .trim_start_matches("SKB_");
                (reason, name.to_owned())
            });
            let reasons = reasons.collect();
            let (counts, link) = load(&types).map_err(|error| to_io_error(&*error))?;
            Ok(Self {
                counts,
                _link: link,
                reasons,
            })
        })
    }

    /// Returns the packets that were dropped since the start
    pub fn read(&self) -> io::Result<Vec<KernelDrop>> {
        // The kernel changes the map meanwhile, so the end is not certain.
        let entries = self.counts.iter().take(2 * ENTRIES as usize);
        let drops = entries.map(|entry| {
            let ([netns, device, reason], packets) = entry.map_err(|error| to_io_error(&error))?;
            let name = self.reasons.get(&reason);
            Ok(KernelDrop {
                netns: netns.into(),
                device,
                reason: name.cloned().unwrap_or_else(|| reason.to_string()),
                packets,
            })
        });
        drops.collect()
    }
}

/// Loads and attaches the program, for the kernel with these types
fn load(types: &[u8]) -> Result<(Counts, RawTracePointLink), Box<dyn Error>> {
    let types = Btf::parse(types, Endianness::default())?;
    let mut object = EbpfLoader::new()
        .btf(&types)
        .map_max_entries("drops", ENTRIES)
        .load(aya::include_bytes_aligned!("count.bpf.o"))?;
    let program = object
        .program_mut("count_drop")
        .ok_or("the object has no program")?;
    let program: &mut RawTracePoint = program.try_into()?;
    program.load()?;
    let link = program.attach("kfree_skb")?;
    let link = program.take_link(link)?;
    let counts = object.take_map("drops").ok_or("the object has no map")?;
    Ok((counts.try_into()?, link))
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
