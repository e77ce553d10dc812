//! The failures that follow from the status of a peer. `of_sync` converts the errors of the library.

use netbelt_cli::{Failure, Kind};
use serde_json::Value;

use crate::peer::home::Home;
use crate::peer::paths::path_and_reason;
use crate::peer::status::SyncStatus;

const MAX_WAITING_LINES: usize = 5;
const MAX_SKIPPED_LINES: usize = 500;

pub(super) fn not_running_error(home: &Home) -> Failure {
    Failure::new(Kind::Unreachable, format!("sync-peer run is not running for {}: start it first", home.root.display()))
}

/// Fails with exit code 1 if files cannot be synchronised. The error gives the reason for the first files.
pub(super) fn fail_if_skipped(skipped: &[Value]) -> Result<(), Failure> {
    let skipped: Vec<_> = skipped.iter().filter(|one| one["harmless"] != true).collect();
    if skipped.is_empty() {
        return Ok(());
    }
    let mut lines: String =
        skipped.iter().take(MAX_SKIPPED_LINES).map(|one| format!("\n  {}", path_and_reason(one))).collect();
    if skipped.len() > MAX_SKIPPED_LINES {
        lines += &format!("\n  and {} more", skipped.len() - MAX_SKIPPED_LINES);
    }
    Err(Failure::new(Kind::No, format!("some files could not be synchronised:{lines}")))
}

/// Returns the error for an expired time limit. It lists the first files that were still waiting.
pub(super) fn deadline_error(why: &str, now: &SyncStatus) -> Failure {
    let lines = now.waiting.iter().take(MAX_WAITING_LINES).map(|one| format!("\n  {}", path_and_reason(one)));
    Failure::new(Kind::Deadline, why.to_owned() + &lines.collect::<String>())
}

/// Returns the error for a stuck synchronisation. It lists the local files that cannot be synchronised, or else names the peer as the cause.
pub(super) fn blocked_error(now: &SyncStatus) -> Failure {
    let why = if !now.lacking.is_empty() && now.lacking.is_subset(&now.ignoring) {
        "a peer ignores the changes made here, because it trusts this directory as read-only: to allow changes, run \
         sync-peer trust DIR ID on the machine of the peer"
    } else {
        "some files could not be synchronised on the other side: sync-peer status there shows the reasons"
    };
    fail_if_skipped(&now.skipped).err().unwrap_or_else(|| Failure::new(Kind::No, why))
}
