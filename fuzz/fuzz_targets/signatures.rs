//! libFuzzer entry point for `quarry_fuzz::signatures`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::signatures::run(data));
