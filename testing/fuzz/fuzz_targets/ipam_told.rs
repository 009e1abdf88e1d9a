//! Messages of peers to a machine that allocates addresses.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ipam::fuzz::told(bytes));
