#![no_main]
//! See `chronik_fuzz::log_object::log_object`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_fuzz::log_object::log_object(data));
