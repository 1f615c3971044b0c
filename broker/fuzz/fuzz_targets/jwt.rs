#![no_main]
//! See `chronik_fuzz::sasl::jwt`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_fuzz::sasl::jwt(data));
