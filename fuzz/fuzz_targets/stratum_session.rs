//! libFuzzer entry point for `quarry_fuzz::stratum_session`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::stratum_session::run(data));
