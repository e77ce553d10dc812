//! Replays the fuzzers' corpus: inputs that reached new code or caused a failure.

mod checks;
#[path = "../../../../../tests/corpus/packed.rs"]
mod packed;

fn replay(name: &str, check: fn(&[u8])) {
    packed::replay(&crate::in_repository("fuzz/corpus"), name, check);
}

#[test]
fn bencode_validation_agrees_with_bendy_crate() {
    replay("bencode", checks::bencode);
}

#[test]
fn dht_messages_round_trip() {
    replay("krpc", checks::krpc);
}

#[test]
fn dht_node_survives_arbitrary_datagrams() {
    replay("dht_node", checks::dht_node);
}
