//! A value in the database of Weave Net, in Go's encoding.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| weave_net::fuzz::value(bytes));
