//! Gives the errors of the library their exit codes and remedies.

use netbelt_cli::{Code, Failure, Kind};

use crate::engine::LogError;
use crate::peer::Error;

pub(super) fn of_sync(error: Error) -> Failure {
    let mount = ". Mount its disk if that is missing, or else";
    let kind = match error {
        Error::Prepared(_) | Error::Rejected(_) | Error::UnknownPath(_) => Kind::No,
        Error::Inside { .. } | Error::NotEmpty { .. } | Error::OtherIds(_) => Kind::Usage,
        Error::Unreachable(..) => Kind::Unreachable,
        Error::NoAnswer(root, cause) => {
            let why = format!("sync-peer run for {} does not answer", root.display());
            return cause
                .map_or(Failure::new(Kind::Deadline, &why), |cause| Failure::of(Kind::Local, cause).context(why));
        }
        _ => Kind::Local,
    };
    let remedy = match &error {
        Error::Unprepared { outer: Some(outer), .. } => {
            format!("{mount} pass {}, the synchronised directory around it", outer.display())
        }
        Error::Unprepared { root, .. } => {
            format!("{mount} run sync-peer pair {0} on both machines, or sync-peer init {0}", root.display())
        }
        Error::Prepared(root) => {
            format!(": sync-peer id {} prints its id, and --new-id gives it a new id", root.display())
        }
        Error::DamagedKey { root, .. } => {
            format!(": create a new key with sync-peer init --new-id {}, and pair this directory again", root.display())
        }
        Error::Log { folder, source: LogError::Damaged { .. }, .. } => format!(
            ". Your files are unchanged; to repair the log of folder '{folder}', see docs/sync-peer.md#repair-a-damaged-log"
        ),
        Error::OtherIds(_) => {
            ". Add --owners names for the users of this machine, or --owners ids for another system's disk".into()
        }
        Error::PeerIsDuplicated => ": stop sync-peer for the copy, and run sync-peer init --new-id DIR there".into(),
        Error::IsDuplicated(..) => ". Stop the copy, run sync-peer init --new-id there, and pair it again".into(),
        _ => String::new(),
    };
    let code = matches!(error, Error::UnknownPath(_)).then_some(Code::NotFound);
    Failure::of(kind, error).code(code).remedy(remedy)
}
