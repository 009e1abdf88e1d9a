//! Calls of the kernel about sockets, BPF and the process, for which neither `std` nor `nix` has a safe function.

mod bpf_links;
mod environment;
mod passed_files;
mod socket_buffers;
mod socket_option;
mod tcp_progress;

pub use bpf_links::{BpfLink, NetfilterHook, bpf};
pub use environment::take_variable;
pub use passed_files::receive_files;
pub use socket_buffers::{set_receive_buffer, set_send_buffer, socket_drops};
pub use socket_option::{get_option, query_option, set_option};
pub use tcp_progress::TcpProgress;
