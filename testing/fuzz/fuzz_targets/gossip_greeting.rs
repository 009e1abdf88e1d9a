//! Messages after a genuine handshake.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| gossip::fuzz::greeting(bytes));
