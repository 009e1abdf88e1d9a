//! Digests of the tables of `iptables-legacy`. The kernel does not report their changes, and reading them costs far
//! less than starting a program that lists them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use libc::c_int;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

use super::iptables::Family;

// From linux/netfilter_ipv4/ip_tables.h and linux/netfilter_ipv6/ip6_tables.h
const SO_GET_INFO: c_int = 64;
const SO_GET_ENTRIES: c_int = 65;
/// Each request begins with the name of the table
const NAME_BYTES: usize = 32;
/// Size of `ipt_getinfo`, which ends with the size of all entries
const INFO_BYTES: usize = 84;
/// Size of `ipt_get_entries`, in which that size follows the name
const ENTRIES_HEADER_BYTES: usize = 40;
const COUNTERS_BYTES: usize = 16;

/// A number that changes with the rules of a table, and not with their counters
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Digest(u64);

/// Returns the digests of all tables in use; none if one cannot be read
pub(super) fn all_digests() -> Option<Vec<Digest>> {
    let mut digests = Vec::new();
    for family in Family::ALL {
        for table in family.legacy_tables().lines() {
            digests.push(digest(family, table)?);
        }
    }
    Some(digests)
}

/// Returns the digest of a table; none if it does not exist, or changes meanwhile
pub(super) fn digest(family: Family, table: &str) -> Option<Digest> {
    // A request would create the table.
    family.legacy_tables().lines().find(|name| *name == table)?;
    // Offsets of `next_offset` and `counters` in `ipt_entry` and `ip6t_entry`
    let (length_at, counters_at) = match family {
        Family::V4 => (90, 96),
        Family::V6 => (142, 152),
    };
    let reply = read(family, table)?;
    let mut entries = &reply[ENTRIES_HEADER_BYTES..];
    let mut hasher = DefaultHasher::new();
    while !entries.is_empty() {
        let length = u16::from_ne_bytes(*entries.get(length_at..)?.first_chunk()?);
        let entry = entries.split_off(..usize::from(length))?;
        entry.get(..counters_at)?.hash(&mut hasher);
        entry.get(counters_at + COUNTERS_BYTES..)?.hash(&mut hasher);
    }
    Some(Digest(hasher.finish()))
}

/// Returns `ipt_get_entries` with all entries of a table
fn read(family: Family, table: &str) -> Option<Vec<u8>> {
    let (domain, level) = match family {
        Family::V4 => (AddressFamily::Inet, libc::SOL_IP),
        Family::V6 => (AddressFamily::Inet6, libc::SOL_IPV6),
    };
    let socket = socket(domain, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None).ok()?;
    let mut info = table.as_bytes().to_vec();
    info.resize(INFO_BYTES, 0);
    sys::query_option(&socket, level, SO_GET_INFO, &mut info).ok()?;

    let size: [u8; 4] = *info.last_chunk()?;
    let mut entries = [&info[..NAME_BYTES], &size].concat();
    entries.resize(
        ENTRIES_HEADER_BYTES + usize::try_from(u32::from_ne_bytes(size)).ok()?,
        0,
    );
    sys::query_option(&socket, level, SO_GET_ENTRIES, &mut entries).ok()?;
    Some(entries)
}

#[cfg(test)]
mod tests {
    use testkit::{on_a_host, sh};

    use super::*;

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn digest_follows_rules_and_ignores_counters() {
        on_a_host(|_links| async {
            for family in Family::ALL {
                assert_eq!(digest(family, "filter"), None);
                assert_eq!(family.legacy_tables(), "");

                let after = |command: &str| {
                    sh(&format!("{} -w {command}", family.programs()[1]));
                    digest(family, "filter").unwrap()
                };
                let first = after("-A INPUT -p udp --dport 1 -j DROP --set-counters 7 700");
                assert_eq!(after("-Z"), first);
                let other_port = after("-R INPUT 1 -p udp --dport 2 -j DROP");
                assert_ne!(other_port, first);
                assert_ne!(after("-P FORWARD DROP"), other_port);
            }
            assert_eq!(all_digests().unwrap().len(), 2);
        });
    }
}
