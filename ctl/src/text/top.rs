//! `weavectl top`.

use std::fmt::{self, Display};

use super::{Table, units};
use crate::exit::clean;
use crate::top::Rate;

/// Maximum number of rows of each kind
const ROWS: usize = 20;

/// Prints a table for each kind of sender
pub(crate) struct Top<'a>(pub(crate) &'a [Rate]);

impl Display for Top<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new([
            "NAME",
            "KIND",
            "SENT/S",
            "RECEIVED/S",
            "PACKETS SENT/S",
            "PACKETS RECEIVED/S",
        ]);
        for kind in ["peer", "container", "pair"] {
            for rate in self.0.iter().filter(|rate| rate.kind == kind).take(ROWS) {
                let [sent, received, packets_sent, packets_received] = rate.per_second;
                let bytes = |rate: f64| units::bytes(rate.round() as u64);
                table.row([
                    clean(&rate.name),
                    kind.to_owned(),
                    bytes(sent),
                    bytes(received),
                    format!("{packets_sent:.0}"),
                    format!("{packets_received:.0}"),
                ]);
            }
        }
        if self.0.is_empty() {
            return f.write_str("no traffic");
        }
        write!(f, "{table}")
    }
}
