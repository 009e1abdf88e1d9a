//! Messages of neighbors to an exchange of a small replica; another exchange understands what it says.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| replica::fuzz::exchange(bytes));
