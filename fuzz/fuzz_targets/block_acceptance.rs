//! libFuzzer entry point for `quarry_fuzz::block_acceptance`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::block_acceptance::run(data));
