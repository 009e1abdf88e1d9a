//! Test lab: hosts as network namespaces, their containers, faults between them, and measuring tools.
//!
//! Scenarios and benchmarks build a topology, run a real weaved on each host, cause events, and verify the effects
//! with independent programs: `ping`, `iperf3`, `tcpdump`, `tshark`, `ovs-dpctl`, `ip`, `sha256sum`. They control
//! weaved only through `weavectl`.
//!
//! Not here: the scenarios, which are in `scenarios`, and the kernel: `cargo xtask test` runs what needs Open
//! vSwitch in a guest with such a kernel.
//!
//! [`Lab`](topology::Lab) owns all its resources, which are inside its own namespaces. Dropping it stops and removes
//! everything; the next lab removes the remains of a lab that was killed. All functions do I/O and need root.
//!
//! ```no_run
//! use lab::topology::{ETHERNET, Lab};
//! use lab::judge::ping::Ping;
//!
//! let mut lab = Lab::new()?;
//! let [a, b] = lab.hosts(["a", "b"])?;
//! lab.link(&a, &b, ETHERNET)?;
//! Ping::to(b.address_for(&a)?).run(a.namespace())?.all_answered()?;
//! # Ok::<(), anyhow::Error>(())
//! ```
#![forbid(unsafe_code)]
// A program for people: it prints.
#![allow(clippy::print_stdout, clippy::print_stderr)]

pub mod backend;
pub mod cgroup;
pub mod cluster;
pub mod command;
pub mod demo;
pub mod diagnose;
pub mod docker;
pub mod download;
pub mod fault;
pub mod http;
mod inside;
pub mod internet;
pub mod ipv6;
pub mod judge;
pub mod member;
pub mod namespace;
pub mod ordinary;
pub mod parallel;
pub mod relays;
pub mod requirement;
pub mod resolving;
mod service;
pub mod signals;
pub mod site;
pub mod terminal;
pub mod topology;
mod virtio;
pub mod wait;
pub mod weave;
