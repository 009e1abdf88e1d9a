//! The tables of iptables-legacy and ebtables-legacy, whose changes cause no events.

mod entries;
mod extensions;

use std::path::Path;

use libc::c_int;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

use self::entries::{BASE_CHAINS, LegacyChains};
pub(super) use self::extensions::Extension;
use super::obstacle::{Cause, Way};
use super::packet::{Hook, Traffic};
use super::walk::{Findings, walk};
use crate::filter::Family;
use crate::filter::legacy::{self, Digest, LegacyTable};

/// The table that only first packets reach; it grows with the Services of a cluster, so it is never read
const NAT: &str = "nat";

// linux/netfilter_bridge/ebtables.h
const EBT_SO_GET_INFO: c_int = 128;
/// Size of `ebt_replace`
const EBT_INFO_BYTES: usize = if cfg!(target_pointer_width = "64") {
    120
} else {
    80
};
const EBT_NENTRIES_AT: usize = 36;

/// The state of all legacy tables
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LegacySurvey {
    tables: Vec<TableState>,
    /// The tables of ebtables that have rules; none on Open vSwitch
    bridge_tables: Option<Vec<&'static str>>,
    has_failed: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct TableState {
    family: Family,
    name: String,
    digest: Option<Digest>,
}

impl LegacySurvey {
    pub(super) fn read(traffic: &Traffic, findings: &mut Findings) -> Self {
        // The state comes first, so that a change during the walk outdates it.
        let mut survey = Self::now(traffic.layout.is_bridge);
        for table in &survey.tables {
            if table.find_obstacles(traffic, findings).is_none() {
                table.report_unreadable(traffic, findings);
                survey.has_failed = true;
            }
        }
        for name in survey.bridge_tables.iter().flatten() {
            findings.add(
                Way::Switched,
                &format!("table {name} of ebtables-legacy"),
                &Cause::Legacy,
            );
        }
        survey
    }

    pub(super) fn is_outdated(&self) -> bool {
        *self != Self::now(self.bridge_tables.is_some())
    }

    fn now(is_bridge: bool) -> Self {
        let mut tables = Vec::new();
        for family in Family::ALL {
            for name in family.legacy_tables().lines().filter(|name| *name != NAT) {
                tables.push(TableState {
                    family,
                    name: name.to_owned(),
                    digest: legacy::digest(family, name),
                });
            }
        }
        let bridge_tables = ["broute", "filter", "nat"].into_iter();
        let bridge_tables =
            bridge_tables.filter(|name| count_bridge_rules(name).is_some_and(|rules| rules > 0));
        Self {
            tables,
            bridge_tables: is_bridge.then(|| bridge_tables.collect()),
            has_failed: false,
        }
    }
}

impl TableState {
    /// Returns none if the table cannot be read
    fn find_obstacles(&self, traffic: &Traffic, findings: &mut Findings) -> Option<()> {
        let table = LegacyTable::open(self.family, &self.name)?;
        let hooks = Vec::from_iter(table.hooks());
        let mut chains = LegacyChains::parse(&self.title(), self.family, &hooks, &table.entries()?)?;
        for (number, _offset) in hooks {
            let hook = Hook {
                family: match self.family {
                    Family::V4 => libc::NFPROTO_IPV4,
                    Family::V6 => libc::NFPROTO_IPV6,
                },
                number: number as c_int,
                // Only the side of conntrack matters.
                priority: if self.name == "raw" {
                    libc::NF_IP_PRI_RAW
                } else {
                    libc::NF_IP_PRI_FILTER
                },
                devices: Vec::new(),
            };
            // The policy is the last entry of its chain.
            walk(
                &mut chains,
                BASE_CHAINS[number],
                false,
                &traffic.at(&hook),
                findings,
            );
        }
        Some(())
    }

    /// Adds an obstacle to all ways of the family
    fn report_unreadable(&self, traffic: &Traffic, findings: &mut Findings) {
        findings.add(traffic.forwarding_way(), &self.title(), &Cause::Unreadable);
        if self.family == Family::V4 {
            findings.add(Way::Tunnel, &self.title(), &Cause::Unreadable);
        }
    }

    fn title(&self) -> String {
        let [_usual, legacy] = self.family.programs();
        format!("table {} of {legacy}", self.name)
    }
}

/// Returns the number of rules in a table of ebtables-legacy; none if it is not in use
fn count_bridge_rules(table: &str) -> Option<u32> {
    // The kernel has no list of these tables, and a request would load the module.
    if !Path::new(&format!("/sys/module/ebtable_{table}")).exists() {
        return None;
    }
    let socket = socket(
        AddressFamily::Inet,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        None,
    )
    .ok()?;
    let mut info = table.as_bytes().to_vec();
    info.resize(EBT_INFO_BYTES, 0);
    sys::query_option(&socket, libc::SOL_IP, EBT_SO_GET_INFO, &mut info).ok()?;
    Some(u32::from_ne_bytes(*info[EBT_NENTRIES_AT..].first_chunk()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;
    use testkit::{isolated, sh};

    use super::*;

    #[test]
    #[cfg_attr(not(has_root), ignore = "needs root")]
    fn damaged_entries_never_panic() {
        isolated(|| async {
            sh("iptables-legacy -w -N own
                iptables-legacy -w -A INPUT -p tcp --syn -m multiport --dports 1,3:5 -m state --state NEW -j own");
            let table = LegacyTable::open(Family::V4, "filter").unwrap();
            let hooks = Vec::from_iter(table.hooks());
            let intact = table.entries().unwrap();
            assert!(LegacyChains::parse("", Family::V4, &hooks, &intact).is_some());
            proptest!(|(damage in prop::collection::vec(any::<(Index, u8)>(), 1..60))| {
                let mut bytes = intact.clone();
                for (at, byte) in damage {
                    *at.get_mut(&mut bytes) = byte;
                }
                for family in Family::ALL {
                    let _either = LegacyChains::parse("", family, &hooks, &bytes);
                }
            });
        });
    }
}
