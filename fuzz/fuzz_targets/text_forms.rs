//! libFuzzer entry point for `quarry_fuzz::text_forms`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::text_forms::run(data));
