//! The exit codes and remedies of errors.

use netbelt_sync::peer::Error;
use netbelt_sync::peer::home::Home;
use netbelt_sync::peer::paths::path_and_reason;
use netbelt_sync::peer::status::SyncStatus;
use serde_json::Value;

use crate::command::{Failure, Kind};
use crate::sync::LogError;

const MAX_WAITING_LINES: usize = 5;
const MAX_SKIPPED_LINES: usize = 500;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let mount = ". Mount its disk if that is missing, or else";
        let kind = match error {
            Error::Prepared(_) | Error::Rejected(_) | Error::UnknownPath(_) => Kind::No,
            Error::Inside { .. } | Error::NotEmpty { .. } => Kind::Usage,
            Error::Unreachable(..) => Kind::Unreachable,
            Error::NoAnswer(root, cause) => {
                let why = format!("sync-peer run for {} does not answer", root.display());
                return cause
                    .map_or(Self::new(Kind::Deadline, &why), |cause| Self::of(Kind::Local, cause).context(why));
            }
            _ => Kind::Local,
        };
        let remedy = match &error {
            Error::Unprepared { outer: Some(outer), .. } => {
                format!("{mount} pass {}, the synchronised directory around it", outer.display())
            }
            Error::Unprepared { root, .. } => format!("{mount} run sync-peer init {}", root.display()),
            Error::Prepared(root) => {
                format!(": sync-peer id {} prints its id, and --new-id gives it a new id", root.display())
            }
            Error::DamagedKey { root, .. } => format!(
                ": create a new key with sync-peer init --new-id {}, and pair this directory again",
                root.display()
            ),
            Error::Log { folder, source: LogError::Damaged { .. }, .. } => format!(
                ". Your files are unchanged; to repair the log of folder '{folder}', see docs/sync-peer.md#repair-a-damaged-log"
            ),
            Error::PeerIsDuplicated => {
                ": stop sync-peer for the copy, and run sync-peer init --new-id DIR there".into()
            }
            Error::IsDuplicated(..) => ". Stop the copy, run sync-peer init --new-id there, and pair it again".into(),
            _ => String::new(),
        };
        Self::of(kind, error).remedy(remedy)
    }
}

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
