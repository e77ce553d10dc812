#![no_main]

#[path = "../../tests/corpus/cluster.rs"]
mod checks;
#[path = "../memory.rs"]
mod memory;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| memory::bounded(bytes, checks::etcd_snapshot));
