//! The data plane: the kernel's switch, and the threads of the sleeve.

mod bridge;
pub mod cipher;
mod config;
pub mod datapath;
mod dry_run;
mod event;
pub mod kernel_traffic;
mod ovs;
pub mod sleeve;
pub mod strays;
pub mod switch_drops;
#[cfg(test)]
mod testing;

pub use self::event::Event;
