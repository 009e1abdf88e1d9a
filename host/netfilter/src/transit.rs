//! The table that keeps a host from routing IPv6 between its other networks after weaved has turned forwarding on.

use std::net::Ipv6Addr;

use model::IfName;

use crate::tables::rule::{self, ACCEPT, DROP, End, INPUT_DEVICE, Ip, LINK_LOCAL, OUTPUT_DEVICE};
use crate::tables::{ChainKind, Counter, Hook, Purpose, Table, TableError, Tables};

/// Drops routed IPv6 packets that neither come from the network nor go to it
#[derive(Debug)]
pub struct TransitGuard {
    tables: Tables,
    dropped: Counter,
}

impl TransitGuard {
    /// Returns a guard that leaves the kernel's table alone until it is set or removed
    pub fn new(tables: Tables) -> Self {
        Self {
            tables,
            dropped: Counter::new("transit"),
        }
    }

    /// Returns true if the kernel has the table, perhaps of an earlier run
    pub fn exists(&self) -> bool {
        self.tables.exists(Purpose::Ipv6Transit)
    }

    /// Writes the table; it passes what arrives on the `exempt` devices
    pub async fn set(&self, exempt: &[IfName], has_services: bool) -> Result<(), TableError> {
        let own = self.tables.device();
        let mut passes = vec![OUTPUT_DEVICE.is(own), INPUT_DEVICE.is(own)];
        passes.extend(exempt.iter().map(|device| INPUT_DEVICE.is(device)));
        // The backend of a NodePort may have the address of another node.
        passes.extend(has_services.then(rule::is_translated));
        let accept = |test| vec![test, ACCEPT];
        let mut forward = Vec::from_iter(passes.into_iter().map(accept));

        // The hook for forwarding also sees the frames of bridges. In the next one, these have no input device.
        let mut postrouting = vec![accept(rule::has_no_input_device())];
        postrouting.extend_from_slice(&forward);
        // The host's own packets do have one there if they come from neighbor discovery or from a tunnel.
        let source = Ip::V6.source();
        let is_own = [
            source.is_inside(LINK_LOCAL),
            source.is(&Ipv6Addr::UNSPECIFIED.into()),
            End::Source.is_local(),
        ];
        postrouting.extend(is_own.map(accept));
        postrouting.push(vec![rule::count(&self.dropped), DROP]);
        // A routed packet must not pass by claiming such a source.
        forward.push(vec![source.is_outside(LINK_LOCAL), End::Source.is_local(), DROP]);

        let mut table = Table::default()
            .with_chain(ChainKind::Filter, Hook::Forward, 0, forward)
            .with_chain(ChainKind::Filter, Hook::Postrouting, 0, postrouting);
        table.counters.push(self.dropped.clone());
        self.tables.set_table(Purpose::Ipv6Transit, Some(table)).await
    }

    /// Removes the table
    pub async fn remove(&self) -> Result<(), TableError> {
        self.tables.set_table(Purpose::Ipv6Transit, None).await
    }

    /// Returns the number of dropped packets
    pub fn dropped(&self) -> u64 {
        self.dropped.packets(Purpose::Ipv6Transit, self.tables.device())
    }
}
