//! Calls of the kernel about sockets and the process, for which the standard library and `nix` have no safe function.

mod environment;
mod socket_buffers;
mod socket_option;
mod tcp_progress;

pub use environment::take_variable;
pub use socket_buffers::{set_receive_buffer, set_send_buffer, socket_drops};
pub use socket_option::{get_option, query_option, set_option};
pub use tcp_progress::TcpProgress;
