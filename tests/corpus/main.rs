//! Replays the corpus of the fuzzers for sync-peer's decoders: inputs that reached new code or caused a failure.

mod discovery;
mod sync;

use std::path::Path;

/// Runs `check` on every file in the corpus `name`.
fn replay(name: &str, check: fn(&[u8])) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(name);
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
fn messages_round_trip_within_their_limits() {
    replay("sync_message", sync::message);
}

#[test]
fn signed_batches_give_a_valid_tree_and_detect_changes() {
    replay("sync_batch", sync::batch);
}

#[test]
fn events_round_trip_and_name_safe_paths() {
    replay("sync_event", sync::event);
}

#[test]
fn paths_stay_below_the_root() {
    replay("sync_path", sync::path);
}

#[test]
fn index_records_survive_compaction() {
    replay("sync_index", sync::index);
}

#[test]
fn beacons_are_recognised_only_if_genuine() {
    replay("beacon", discovery::beacon);
}

#[test]
fn pairing_shows_a_code_only_after_a_kept_commitment() {
    replay("pairing", discovery::pairing);
}
