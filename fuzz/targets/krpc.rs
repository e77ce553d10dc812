#![no_main]

#[path = "../../crates/sim/tests/protocols/fuzz/checks.rs"]
mod checks;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::krpc(bytes));
