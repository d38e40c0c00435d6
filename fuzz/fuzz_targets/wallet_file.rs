//! libFuzzer entry point for `quarry_fuzz::wallet_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::wallet_file::run(data));
