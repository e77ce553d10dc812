#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| netbelt_sync::backup::fuzzing::check_cache(bytes));
