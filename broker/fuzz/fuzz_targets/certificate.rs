#![no_main]
//! See `chronik_fuzz::certificate::certificate`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_fuzz::certificate::certificate(data));
