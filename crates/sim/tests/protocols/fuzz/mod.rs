//! Replays the fuzzers' corpus: inputs that reached new code or caused a failure.

mod checks;

/// Runs `check` on every file in the corpus `name`.
fn replay(name: &str, check: fn(&[u8])) {
    let corpus = crate::in_repository("fuzz/corpus").join(name);
    let files = std::fs::read_dir(&corpus).unwrap_or_else(|error| panic!("{}: {error}", corpus.display()));
    let mut count = 0;
    for file in files {
        let path = file.unwrap().path();
        let bytes = std::fs::read(&path).unwrap();
        // Catch the panic, so that the failure message can name the file.
        assert!(std::panic::catch_unwind(|| check(&bytes)).is_ok(), "{}", path.display());
        count += 1;
    }
    assert!(count > 10, "{count} files in {}", corpus.display());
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
