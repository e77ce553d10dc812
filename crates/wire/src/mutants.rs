//! Known bugs that can be activated to prove that the tests find them. `scripts/checks/mutants.sh` shows which test finds which bug.
//!
//! Each bug is enabled by the condition `mutant!("its_name")`. The macro is the constant `false` unless the crate is built with the feature
//! `mutants`, which no server uses. With the feature, the environment variable `NETBELT_MUTANT` selects the active bug.
//!
//! A switch disables a guard, or runs one statement. A bug that needs more code has it in a file `bugs.rs`.

pub const NAMES: &[&str] = &[
    // Elections.
    "elected_without_majority",
    "vote_for_shorter_log",
    "vote_not_persisted",
    "vote_cleared_in_same_term",
    "pre_vote_raises_term",
    "no_stickiness",
    "no_check_quorum",
    // Replication.
    "commit_old_term",
    "commit_beyond_append",
    "overtaken_append_truncates",
    "old_leader_followed",
    "no_back_off",
    "reply_before_persist",
    "leads_with_a_disk_that_stands_still",
    "impatient_with_slow_disks",
    // Slow and far links.
    "timeouts_ignore_the_network",
    "only_whole_messages_are_contact",
    "pace_takes_pulses_for_progress",
    "pace_follows_own_disk",
    "pace_ignores_slow_followers",
    "slow_chunk_is_resent",
    // Reads.
    "read_without_majority",
    "read_before_first_commit",
    "follower_read_does_not_wait",
    "questions_counted_anew",
    // Snapshots.
    "snapshot_whole_at_its_beginning",
    "snapshot_forgets_tail",
    "snapshot_forgets_vote",
    "install_takes_any_part",
    "full_window_stays_full",
    // Members and leadership.
    "learner_counts",
    "change_before_first_commit",
    "two_changes_at_once",
    "truncation_keeps_members",
    // Sessions.
    "retry_applied_twice",
    "failed_condition_forgotten",
    "forgotten_name_runs_again",
    "snapshot_forgets_sessions",
    // Transactions, history and leases.
    "txn_compare_sees_own_writes",
    "txn_retry_runs_again",
    "history_splits_version",
    "history_drops_newest",
    "history_not_in_snapshot",
    "history_ignores_holds",
    "history_forgets_deletions",
    "compaction_drops_own_version",
    "lease_clock_of_follower",
    "lease_tick_forwarded",
    "lease_keep_alive_without_quorum",
    "lease_counts_pause",
    "lease_counts_time_of_successor",
    "lease_ignores_tick_margin",
    "lease_renewed_by_election",
    "lease_end_takes_version",
    "lock_skips_own_key",
    "lock_ordered_by_key",
    "follower_answers_before_apply",
    "commit_not_announced",
    "commit_not_announced_after_probe",
    "lost_write_retried_after_snapshot",
    // Watches.
    "watch_splits_revision",
    "watch_progress_overtakes_events",
    "watch_of_future_gets_progress",
    "watch_cursor_rewinds",
    "watch_skips_lost_changes",
    "watch_search_skips_earlier_steps",
    "watch_outlives_leader",
    "watch_wakes_all_watchers",
    "watch_streams_unlimited",
    // The layer between HTTP and the state machine.
    "refused_after_proposal",
    // Users and roles.
    "users_skip_nested_txn",
    "users_open_range_is_one_key",
    "users_condition_needs_no_read",
    "users_lease_unchecked",
    "users_old_password_counts",
    "users_checked_only_on_arrival",
    "users_trust_unsigned_entry",
    "users_debug_for_all",
    "users_watch_outlives_revocation",
    // Node identity.
    "wiped_node_votes",
    "wiped_node_taken",
    "restored_reads_before_match",
    "restored_reuses_term",
    "restored_skips_compacted",
    // Bully.
    "bully_promise_not_persisted",
    "bully_two_promises_a_term",
    "bully_leads_without_majority",
    "bully_no_step_down",
    "bully_lease_without_grace",
    "bully_promises_while_it_hears",
    "bully_promises_right_after_a_restart",
    "bully_follows_a_lower_term",
    "bully_ignores_one_way_links",
    "bully_wiped_votes_at_once",
    "bully_wiped_forgets_lease",
    "bully_new_list_votes_at_once",
    "bully_new_list_keeps_minority",
    "bully_first_term_ignores_clock",
    "bully_first_term_repeats_second",
    "bully_yields_before_command_ends",
    "bully_waits_own_timeout",
    "bully_releases_before_addresses_expire",
    "bully_yields_to_candidate",
    "bully_ignores_successor",
    "bully_asks_only_once",
    "bully_waits_for_exited_peer",
    "bully_release_ends_no_wait",
    "bully_sticky_leader_answers_takeover",
    // Replica.
    "replica_acknowledges_before_durable",
    "replica_change_counts_rejoiner",
    "replica_change_drops_unvoted_node",
    "replica_change_mixes_clusters",
    "replica_change_ranks_by_last_entry",
    "replica_cut_by_commit",
    "replica_deletes_not_sent",
    "replica_equal_term_deposes",
    "replica_follows_a_lower_term",
    "replica_frees_unshared_entries",
    "replica_ignores_one_way_links",
    "replica_leads_out_of_sync",
    "replica_leads_while_behind",
    "replica_no_step_down",
    "replica_promise_not_persisted",
    "replica_promises_to_who_has_less",
    "replica_readmits_wiped_majority",
    "replica_reads_before_first_commit",
    "replica_reads_unconfirmed",
    "replica_reads_unreplicated",
    "replica_rejoiner_follows_at_once",
    "replica_rejoiner_votes_for_older_log",
    "replica_rejoins_without_the_log",
    "replica_resync_drops_the_old_state",
    "replica_shrinks_after_acknowledging",
    "replica_two_copies_are_a_majority",
    "replica_two_promises_a_term",
    "replica_writes_in_unknown_term",
    // Bugs in the `host` module, which delays outputs until records are on disk.
    "messages_before_barrier",
    "later_batch_durable_too_soon",
    // The DHT.
    "dht_token_of_any_address",
    "dht_seq_not_compared",
    "dht_signature_unchecked",
    "dht_closest_from_hearsay",
    "dht_items_never_expire",
    "dht_evicts_without_ping",
    "dht_distance_from_own_id",
    "dht_read_only_node_routed",
    "dht_no_handover",
    "dht_handover_renews",
    "dht_search_stops_at_eight",
    "dht_slow_holder_ignored",
    "dht_put_not_read_back",
    "dht_full_answer_ends_search",
    "dht_counts_nodes_without_store",
    "dht_no_pace",
    "dht_full_store_evicts",
    "dht_no_probes",
    // sync-peer: merging events into files.
    "merge_copy_of_copy",
    "merge_delete_beats_edit",
    "merge_forgets_copies_when_edited",
    "merge_loser_not_kept",
    "merge_winner_by_arrival",
    "plan_parent_after_child",
    // sync-peer: the engine and its disk access.
    "sync_busy_peer_stays_in_step",
    "sync_copy_publishes_dates",
    "sync_copy_sent_before_its_rules",
    "sync_deletes_everything_unasked",
    "sync_doubts_flushed_files",
    "sync_error_taken_for_absence",
    "sync_flush_covers_a_clock_step",
    "sync_flush_covers_a_moved_directory",
    "sync_hollow_file_published",
    "sync_installed_before_durable",
    "sync_missing_rules_end_at_once",
    "sync_no_look_after_exchange",
    "sync_once_keeps_scanning",
    "sync_rename_hides_edit",
    "sync_returned_directory_not_scanned",
    "sync_sends_before_rules_arrive",
    "sync_sequence_used_twice",
    "sync_temporary_file_sent",
    "sync_told_before_durable",
    "sync_trusts_syncfs",
    "sync_trusts_the_index_after_a_kill",
    "sync_unclosed_file_not_read",
    "sync_wait_loses_moved_file",
    "sync_winner_by_local_clock",
    // sync-peer: backups.
    "sync_backup_chunk_named_before_flush",
    "sync_backup_head_before_flush",
    "sync_backup_holder_of_chunk_collected",
    "sync_backup_leaving_file_not_kept",
    "sync_backup_removal_before_expiry",
    "sync_backup_single_root_before_flush",
];

/// Returns true if the named bug is active. An unknown name is a compile-time error.
#[macro_export]
macro_rules! mutant {
    ($name:literal) => {{
        const { assert!($crate::mutants::is_known($name), "this bug is missing in mutants::NAMES") };
        $crate::mutants::is_chosen($name)
    }};
}

#[must_use]
pub const fn is_known(name: &str) -> bool {
    let mut at = 0;
    while at < NAMES.len() {
        if are_equal(NAMES[at].as_bytes(), name.as_bytes()) {
            return true;
        }
        at += 1;
    }
    false
}

/// Compares two slices. `==` on slices is not yet allowed in a `const fn`.
const fn are_equal(left: &[u8], right: &[u8]) -> bool {
    let mut at = 0;
    while at < left.len() && at < right.len() && left[at] == right[at] {
        at += 1;
    }
    at == left.len() && at == right.len()
}

/// Returns true if `NETBELT_MUTANT` names this bug.
#[cfg(all(feature = "mutants", not(target_family = "wasm")))]
#[must_use]
pub fn is_chosen(name: &str) -> bool {
    static CHOSEN: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
        let chosen = std::env::var("NETBELT_MUTANT").unwrap_or_default();
        assert!(chosen.is_empty() || is_known(&chosen), "NETBELT_MUTANT: there is no bug called '{chosen}'");
        chosen
    });
    *CHOSEN == name
}

#[cfg(all(feature = "mutants", target_family = "wasm"))]
pub use switch::{choose, is_chosen};

/// WebAssembly has no environment, so the page selects the bug.
#[cfg(all(feature = "mutants", target_family = "wasm"))]
mod switch {
    thread_local!(static CHOSEN: std::cell::RefCell<String> = const { std::cell::RefCell::new(String::new()) });

    pub fn choose(name: &str) {
        CHOSEN.set(name.to_owned());
    }

    pub fn is_chosen(name: &str) -> bool {
        CHOSEN.with_borrow(|chosen| chosen == name)
    }
}

/// Always returns false, because this build lacks the feature `mutants`.
#[cfg(not(feature = "mutants"))]
#[must_use]
pub const fn is_chosen(_name: &str) -> bool {
    false
}
