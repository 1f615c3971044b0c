#![no_main]
//! See `chronik_fuzz::sasl::jwks`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_fuzz::sasl::jwks(data));
