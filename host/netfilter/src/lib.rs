//! The packet filter of the host: the tables of weaved, and the rules of other programs.

pub mod container_side;
pub mod filter;
pub mod nft;
pub mod rule_changes;
pub mod subprocess;
