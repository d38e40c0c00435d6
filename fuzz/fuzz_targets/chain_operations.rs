//! libFuzzer entry point for `quarry_fuzz::chain_operations`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::chain_operations::run(data));
