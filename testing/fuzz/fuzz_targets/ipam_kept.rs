//! The state on disk of a machine that allocates addresses.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ipam::fuzz::stored(bytes));
