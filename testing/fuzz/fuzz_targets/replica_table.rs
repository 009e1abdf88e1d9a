//! Updates and summaries of the replicated table; a reader never has entries that their author did not sign.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| replica::fuzz::table(bytes));
