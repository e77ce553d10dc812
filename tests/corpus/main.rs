//! Replays the corpus of the fuzzers for the cluster nodes and sync-peer: inputs that reached new code or caused a failure.

mod cluster;
mod discovery;
mod packed;
mod sync;

use std::path::Path;

fn replay(name: &str, check: fn(&[u8])) {
    packed::replay(&Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus"), name, check);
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
fn pages_round_trip_and_name_safe_paths() {
    replay("sync_page", netbelt_sync::backup::fuzzing::check_page);
}

#[test]
fn packs_return_only_verified_pages() {
    replay("sync_pack", netbelt_sync::backup::fuzzing::check_pack);
}

#[test]
fn heads_and_records_of_runs_round_trip() {
    replay("sync_records", netbelt_sync::backup::fuzzing::check_records);
}

#[test]
fn messages_of_a_backup_round_trip() {
    replay("sync_backup_message", netbelt_sync::peer::backup::wire::fuzzing::read_messages);
}

#[test]
fn caches_of_a_source_round_trip() {
    replay("sync_cache", netbelt_sync::backup::fuzzing::check_cache);
}

#[test]
fn beacons_are_recognised_only_if_genuine() {
    replay("beacon", discovery::beacon);
}

#[test]
fn pairing_shows_a_code_only_after_a_kept_commitment() {
    replay("pairing", discovery::pairing);
}

#[test]
fn peer_messages_round_trip() {
    replay("peer_message", cluster::peer_message);
}

#[test]
fn log_records_recover_or_fail_cleanly() {
    replay("log_record", cluster::log_record);
}

#[test]
fn snapshots_round_trip_and_accept_writes() {
    replay("snapshot", cluster::snapshot);
}

#[test]
fn backups_round_trip_and_detect_damage() {
    replay("backup", cluster::backup);
}

#[test]
fn key_files_round_trip() {
    replay("key_file", cluster::key_file);
}

#[test]
fn accepted_requests_survive_the_log() {
    replay("http_request", cluster::http_request);
}

#[test]
fn etcd_messages_survive_both_encodings_and_the_log() {
    replay("etcd_message", cluster::etcd_message);
}

#[test]
fn accepted_etcd_snapshots_load_and_survive_an_export() {
    replay("etcd_snapshot", cluster::etcd_snapshot);
}

#[test]
fn store_entries_give_a_state_that_survives_a_snapshot() {
    replay("store_entry", cluster::store_entry);
}
