//! Docker's API, as far as weave needs it: requests that are recognized and rewritten, and the plugin protocol.
//!
//! | module | subject |
//! |---|---|
//! | [`request`] | classification of requests by method and path |
//! | [`create`] | creation of a container, rewritten so that the container joins the network |
//! | [`connected`] | a container on a network, and its id in weaved |
//! | [`memberships`] | effect of all networks of a container on its ports, and settings without effect |
//! | [`dockerd`] | resolver settings of dockerd |
//! | [`files`] | `/etc/resolv.conf` and `/etc/hosts` of a container that is attached manually |
//! | [`start`] | start of a container, where old clients repeat the settings of the creation |
//! | [`inspect`] | address in the inspection of a container |
//! | [`network`] | creation of a network with the matching IPAM driver |
//! | [`names`] | DNS name of a container |
//! | [`plugin`] | protocol between Docker and network and IPAM drivers |
//!
//! Not here: I/O, which is in `docker-agent`. Input and output are bytes; unknown input stays unchanged.
//!
//! ```
//! use docker::create::{Dns, Policy, Rewrite, rewrite};
//!
//! let policy = Policy {
//!     dns: Some(Dns { server: "172.17.0.1".parse()?, domain: "weave.local.".to_owned() }),
//!     ..Policy::default()
//! };
//! let request = br#"{"Image":"web","HostConfig":{"NetworkMode":"default"}}"#;
//! let Rewrite::Joined { body, connect } = rewrite(request, Some("c1"), &policy)? else {
//!     panic!("the container joins the network in addition to Docker's bridge");
//! };
//! assert!(String::from_utf8(body)?.contains(r#""Hostname":"c1""#));
//! assert_eq!(connect.name.as_deref(), Some("c1.weave.local"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::arithmetic_side_effects)]
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::arithmetic_side_effects))]

mod bridge_options;
pub mod connected;
pub mod create;
pub mod dockerd;
pub mod files;
pub mod inspect;
pub mod memberships;
pub mod multicast;
pub mod names;
pub mod nesting;
pub mod network;
mod object;
pub mod plugin;
pub mod request;
pub mod start;
