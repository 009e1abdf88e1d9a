//! Keeps the container side of this host current, and refuses connections from there to the ports of weaved.

mod port_guard;
mod watch;

pub(crate) use self::port_guard::PortGuard;
pub(crate) use self::watch::{read, watch};
