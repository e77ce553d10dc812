#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| netbelt_sync::peer::backup::wire::fuzzing::read_messages(bytes));
