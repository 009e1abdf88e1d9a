//! A lookup of a container whose policies list domains, and the answer of the upstream server.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| dns::fuzz::filtered(bytes));
