//! The data plane: the kernel's switch, and the threads of the sleeve.

pub mod cipher;
pub mod datapath;
mod event;
pub mod kernel_traffic;
pub mod sleeve;
pub mod strays;
pub mod switch_drops;

pub use self::event::Event;
