//! Programs for release 0.4.0, written by `cargo xtask freeze 0.4.0`.

mod api;
mod api_client;
mod dns;
mod fallback_sleeve;
mod gossip;
mod ipam;
mod model;
mod odp;
mod openvswitch_sys;
mod path;
mod policy;
mod replica;
