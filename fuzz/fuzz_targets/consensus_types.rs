//! libFuzzer entry point for `quarry_fuzz::consensus_types`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::consensus_types::run(data));
