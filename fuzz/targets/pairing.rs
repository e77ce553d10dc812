#![no_main]

#[path = "../../tests/corpus/discovery.rs"]
mod checks;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::pairing(bytes));
