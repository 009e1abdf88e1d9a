//! Tools that verify the network: external programs (`ping`, `iperf3`, `tcpdump`, `tshark`, `ovs-dpctl`, `ss`,
//! `sha256sum`, `dig`, `nft`), and generators of traffic over plain sockets, which compare payloads byte for byte.

pub mod capture;
pub mod chatter;
pub mod conversation;
pub mod cpu;
pub mod datagrams;
pub mod dig;
pub mod forged;
pub mod frames;
pub mod iperf;
pub mod netstat;
pub mod nft;
pub mod ovs;
pub mod path;
pub mod ping;
pub mod pool;
pub mod reach;
pub mod sha256sum;
pub mod sockets;
pub mod stream;
pub mod tcx;
pub mod transfer;
pub mod translated;
