//! libFuzzer entry point for `quarry_fuzz::stratum_line`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::stratum_line::run(data));
