//! libFuzzer entry point for `quarry_fuzz::wire_messages`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quarry_fuzz::wire_messages::run(data));
