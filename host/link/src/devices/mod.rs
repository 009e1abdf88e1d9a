//! Devices and their settings.

pub(crate) mod alias;
pub(crate) mod features;
pub(crate) mod ioctl;
pub(crate) mod links;
mod multicast;
pub(crate) mod packet_sizes;
pub mod sysctl;
pub(crate) mod tunnels;
