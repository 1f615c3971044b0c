#![no_main]
//! See `chronik_fuzz::backup::backup`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_fuzz::backup::backup(data));
