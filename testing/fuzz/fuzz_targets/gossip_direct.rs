//! Steps of direct paths, and pieces of carried connections, from neighbors to a mesh.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| gossip::fuzz::direct(bytes));
