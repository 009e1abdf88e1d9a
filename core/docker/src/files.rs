//! `/etc/resolv.conf` and `/etc/hosts` of a container that is attached manually.
//!
//! Added lines are at the beginning, between two marker lines. Original lines that conflict with them are commented
//! out. Removal of both restores the original text.

pub mod hosts;
mod marked;
pub mod resolv_conf;

pub use marked::original;
