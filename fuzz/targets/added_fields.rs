#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| { casty_tests::invoice::added_fields(bytes); });
