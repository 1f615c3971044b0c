#![no_main]
//! See `chronik_fuzz::mirrored`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_fuzz::mirrored(data));
