//! `weavectl status ipam`.

use std::fmt::{self, Display};

use api::{AddressOwner, IpamStatus};

use super::Table;
use crate::exit::clean;

/// Prints a row for each owner, this host first; then waiting requests and problems
pub(crate) struct Ipam<'a>(pub(crate) &'a IpamStatus);

impl Display for Ipam<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(status) = self;
        let mut table = Table::new(["PEER", "NAME", "STATE", "OWNED", "SHARE", "IN USE"]);
        for owner in &status.owners {
            let (state, in_use) = match (owner.own, owner.reachable) {
                (true, _) => ("this host", status.active.to_string()),
                (_, true) => ("reachable", String::new()),
                (_, false) => ("unreachable", String::new()),
            };
            table.row([
                owner.peer.nickname.to_string(),
                owner.peer.name.to_string(),
                state.to_owned(),
                owner.addresses.to_string(),
                format!("{:.1}%", percent(owner, status)),
                in_use,
            ]);
        }
        if !status.owners.is_empty() {
            write!(f, "{table}")?;
        }
        allocation_notes(f, status)
    }
}

/// Returns an owner's share of the range
fn percent(owner: &AddressOwner, status: &IpamStatus) -> f64 {
    100.0 * f64::from(owner.addresses) / f64::from(status.range.size().max(1))
}

/// Prints waiting requests and problems
fn allocation_notes(f: &mut fmt::Formatter<'_>, status: &IpamStatus) -> fmt::Result {
    if let Some(reason) = &status.why {
        writeln!(f, "{}: {}", status.state, clean(reason))?;
    }
    for pending in &status.pending {
        writeln!(f, "waiting: {} for {}", pending.wanted, clean(&pending.container))?;
    }
    for conflict in &status.conflicts {
        writeln!(f, "conflict: {}", clean(conflict))?;
    }
    for overlap in &status.overlaps {
        writeln!(f, "overlap: {}", clean(overlap))?;
    }
    for inheriting in &status.inheriting {
        writeln!(f, "taking over: {}", clean(inheriting))?;
    }
    for limit in &status.limits {
        writeln!(f, "limit: {}", clean(limit))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_this_host_first_and_problems_last() {
        let status: IpamStatus = serde_json::from_value(serde_json::json!({
            "state": "waiting", "why": "no address is free there",
            "range": "10.2.0.0/16", "default_subnet": "10.2.0.0/16", "active": 1,
            "owners": [
                { "peer": { "name": "02:00:00:00:00:02", "nickname": "host2" }, "addresses": 8192, "reachable": true, "own": true },
                { "peer": { "name": "02:00:00:00:00:01", "nickname": "host1" }, "addresses": 24576, "reachable": false },
                { "peer": { "name": "02:00:00:00:00:03", "nickname": "host3" }, "addresses": 32768, "reachable": true },
            ],
            "pending": [{ "container": "c1", "wanted": "net:10.2.1.0/24" }],
            "conflicts": ["10.2.0.9 is in use by container c2 here and by one at 02:00:00:00:00:03(host3)"],
            "inheriting": ["the addresses of host4, once host3 has answered"],
            "limits": ["3000 of 4096 hosts are known"],
        }))
        .unwrap();
        assert_eq!(
            Ipam(&status).to_string(),
            "\
PEER   NAME               STATE        OWNED  SHARE  IN USE
host2  02:00:00:00:00:02  this host    8192   12.5%  1
host1  02:00:00:00:00:01  unreachable  24576  37.5%  -
host3  02:00:00:00:00:03  reachable    32768  50.0%  -
waiting for IP(s) to become available: no address is free there
waiting: net:10.2.1.0/24 for c1
conflict: 10.2.0.9 is in use by container c2 here and by one at 02:00:00:00:00:03(host3)
taking over: the addresses of host4, once host3 has answered
limit: 3000 of 4096 hosts are known
"
        );
    }
}
