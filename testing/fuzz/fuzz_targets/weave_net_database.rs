//! The database of Weave Net, for `weavectl import`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| weave_net::fuzz::database(bytes));
