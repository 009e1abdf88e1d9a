//! The tables of `iptables-legacy`, and their digests. The kernel does not report their changes, and reading them costs
//! far less than starting a program that lists them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::fd::OwnedFd;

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
const HOOKS: usize = 5;
// Fields of `ipt_getinfo`, in words of 32 bits after the name
const VALID_HOOKS_WORD: usize = 0;
const HOOK_ENTRY_WORD: usize = 1;
const SIZE_WORD: usize = 12;

/// A number that changes with the rules of a table, and not with their counters
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Digest(u64);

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
pub(crate) fn digest(family: Family, table: &str) -> Option<Digest> {
    // A request would create the table.
    family.legacy_tables().lines().find(|name| *name == table)?;
    let table = LegacyTable::open(family, table)?;
    // Offset of `counters` in `ipt_entry` and `ip6t_entry`
    let counters_at = match family {
        Family::V4 => 96,
        Family::V6 => 152,
    };
    let mut hasher = DefaultHasher::new();
    for entry in split_entries(family, &table.entries()?)? {
        entry.get(..counters_at)?.hash(&mut hasher);
        entry.get(counters_at + COUNTERS_BYTES..)?.hash(&mut hasher);
    }
    Some(Digest(hasher.finish()))
}

/// A table of the kernel, with its `ipt_getinfo`
pub(crate) struct LegacyTable {
    socket: OwnedFd,
    level: c_int,
    info: Vec<u8>,
}

impl LegacyTable {
    /// Asks for the outline of a table, which creates one that is not in use
    pub(crate) fn open(family: Family, name: &str) -> Option<Self> {
        let (domain, level) = match family {
            Family::V4 => (AddressFamily::Inet, libc::SOL_IP),
            Family::V6 => (AddressFamily::Inet6, libc::SOL_IPV6),
        };
        let socket = socket(domain, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None).ok()?;
        let mut info = name.as_bytes().to_vec();
        info.resize(INFO_BYTES, 0);
        sys::query_option(&socket, level, SO_GET_INFO, &mut info).ok()?;
        Some(Self { socket, level, info })
    }

    /// Returns the number of each hook of the table, and the offset of its first entry
    pub(crate) fn hooks(&self) -> impl Iterator<Item = (usize, usize)> {
        let hooks = (0..HOOKS).filter(|hook| self.word(VALID_HOOKS_WORD) & (1 << hook) != 0);
        hooks.map(|hook| (hook, self.word(HOOK_ENTRY_WORD + hook) as usize))
    }

    /// Returns the bytes of all entries; none if their size has changed
    pub(crate) fn entries(&self) -> Option<Vec<u8>> {
        let size = self.word(SIZE_WORD);
        let mut reply = [&self.info[..NAME_BYTES], &size.to_ne_bytes()].concat();
        reply.resize(ENTRIES_HEADER_BYTES + size as usize, 0);
        sys::query_option(&self.socket, self.level, SO_GET_ENTRIES, &mut reply).ok()?;
        reply.drain(..ENTRIES_HEADER_BYTES);
        Some(reply)
    }

    fn word(&self, index: usize) -> u32 {
        u32::from_ne_bytes(self.info[NAME_BYTES..].as_chunks().0[index])
    }
}

/// Returns each `ipt_entry` or `ip6t_entry`, with its matches and its target
pub(crate) fn split_entries(family: Family, mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let next_offset_at = match family {
        Family::V4 => 90,
        Family::V6 => 142,
    };
    let mut entries = Vec::new();
    while !bytes.is_empty() {
        let length = u16::from_ne_bytes(*bytes.get(next_offset_at..)?.first_chunk()?);
        entries.push(
            bytes
                .split_off(..usize::from(length))
                .filter(|entry| !entry.is_empty())?,
        );
    }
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
