//! BPF programs on the hooks of netfilter. A link does not tell its network namespace, so those of all count.

use std::sync::atomic::{AtomicU32, Ordering};

use nix::errno::Errno;
use sys::{BpfLink, NetfilterHook};

use super::obstacle::{Cause, Way};
use super::packet::{Hook, Traffic};
use super::walk::Findings;

#[derive(Debug)]
pub(super) struct ProgramSurvey {
    /// None if the kernel has refused the list
    links: Option<Vec<BpfLink>>,
    /// Id up to which all links were examined, so that a check does not pay for those of each port
    examined: AtomicU32,
}

impl ProgramSurvey {
    pub(super) fn read(traffic: &Traffic, findings: &mut Findings) -> Self {
        let mut examined = BpfLink(0);
        let found = netfilter_links_after(&mut examined);
        if found.is_err() {
            for way in [Way::Tunnel, traffic.forwarding_way()] {
                findings.add(way, "the list of BPF links", &Cause::Unreadable);
            }
        }
        for (BpfLink(id), hook) in found.iter().flatten() {
            let hook = Hook {
                family: hook.family.cast_signed(),
                number: hook.number.cast_signed(),
                priority: 0,
                devices: Vec::new(),
            };
            for packet in traffic.at(&hook) {
                findings.add(
                    packet.way,
                    &format!("link {id} on a hook of netfilter"),
                    &Cause::Program,
                );
            }
        }
        Self {
            links: found
                .ok()
                .map(|found| found.into_iter().map(|(link, _hook)| link).collect()),
            examined: AtomicU32::new(examined.0),
        }
    }

    pub(super) fn is_outdated(&self) -> bool {
        let mut examined = BpfLink(self.examined.load(Ordering::Relaxed));
        let added = netfilter_links_after(&mut examined);
        let Some(links) = &self.links else {
            return added.is_ok();
        };
        if !added.is_ok_and(|added| added.is_empty()) {
            return true;
        }
        self.examined.store(examined.0, Ordering::Relaxed);
        links.iter().any(|link| link.netfilter_hook() == Ok(None))
    }
}

/// Returns the links of netfilter with higher ids, and advances `examined`
fn netfilter_links_after(examined: &mut BpfLink) -> Result<Vec<(BpfLink, NetfilterHook)>, Errno> {
    let mut found = Vec::new();
    while let Some(link) = examined.following()? {
        match link.netfilter_hook() {
            Ok(hook) => found.extend(hook.map(|hook| (link, hook))),
            // The next check continues here.
            Err(Errno::EAGAIN) => break,
            Err(error) => return Err(error),
        }
        *examined = link;
    }
    Ok(found)
}
