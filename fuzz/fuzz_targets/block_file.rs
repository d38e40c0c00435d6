//! libFuzzer entry point for `quarry_fuzz::block_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::block_file::run(data));
