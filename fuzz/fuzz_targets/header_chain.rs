//! libFuzzer entry point for `quarry_fuzz::header_chain`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::header_chain::run(data));
