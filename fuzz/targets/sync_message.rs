#![no_main]

#[path = "../../tests/corpus/sync.rs"]
mod checks;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::message(bytes));
