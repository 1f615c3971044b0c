#![no_main]
//! See `chronik_console::fuzzing::page_input`.

libfuzzer_sys::fuzz_target!(|data: &[u8]| chronik_console::fuzzing::page_input(data));
