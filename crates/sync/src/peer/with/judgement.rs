//! Decides, without I/O, whether a directory may be the source of a backup.

use super::coverage::Coverage;
use crate::merge::RelPath;

/// From this number of missing files, a third of all is suspicious, and so is one whole directory.
const MANY_FILES: usize = 10;

/// How the source relates to the target, by their ids and places.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The link has made the last run, so its cache shows an unmounted disk, and the guard judges the deletions.
    Indexed,
    /// The backup belongs to its place. But the state is lost, or another directory is at that place, such as a snapshot or a bare
    /// mount point.
    Expected,
    /// The backup belongs to its path under another host name. That is a new container, or another server.
    OtherHost,
    New,
}

impl Standing {
    pub(super) const fn is_known(self) -> bool {
        !matches!(self, Self::OtherHost | Self::New)
    }
}

/// What is known before the files are compared.
#[derive(Clone, Copy)]
pub(super) struct Facts {
    pub(super) standing: Standing,
    pub(super) source_exists: bool,
    pub(super) source_is_empty: bool,
    pub(super) target_is_empty: bool,
    pub(super) target_is_backup: bool,
    /// Whether the source has the identity that the backup has stored, if there is one.
    pub(super) is_same_directory: Option<bool>,
    /// True if the last run has stored every change from before its start.
    pub(super) last_run_is_exact: bool,
    /// True if a walk has found fewer files than the last run had, and most of them were written since.
    pub(super) looks_restored: bool,
    /// True if a name shows that the source belongs to the target's folder.
    pub(super) is_namesake: bool,
    /// The options `--prefer`, `--yes-delete` and, negated, `--no-delete-guard`.
    pub(super) has_preference: bool,
    pub(super) yes_delete: Option<usize>,
    pub(super) has_guard: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The verdict depends on the [`Coverage`].
    Compare,
    RefuseEmpty,
    RefusePartial,
    /// If `is_first_meeting`, the user must agree before a stored file is replaced or deleted.
    Accept {
        is_first_meeting: bool,
        doubt: Option<Doubt>,
    },
}

/// The reason for a warning.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// The source has a directory without its files.
    Emptied { path: RelPath, files: usize },
    /// The source is a copy that lacks more than a few files, most of them at this path.
    Incomplete(RelPath),
}

pub(super) fn judge(facts: &Facts, coverage: Option<&Coverage>) -> Verdict {
    let Facts { standing, has_preference, yes_delete, .. } = *facts;
    let may_be_empty = standing == Standing::Indexed || facts.target_is_empty || yes_delete.is_some();
    if !facts.source_exists || (facts.source_is_empty && !may_be_empty) {
        return Verdict::RefuseEmpty;
    }
    let has_index = standing == Standing::Indexed;
    if (has_index && !facts.looks_restored) || facts.target_is_empty {
        return Verdict::Accept { is_first_meeting: false, doubt: None };
    }
    let Some(coverage @ &Coverage { files, lacking, changed, added, diverged, copied, .. }) = coverage else {
        return Verdict::Compare;
    };

    // Servers from one disk image share the identity and most of `/etc`. A single file may have changed just as the last run began.
    let has_diverged = diverged > 1 && 2 * diverged > changed;
    let is_other_server = coverage.names_other_machine
        || (has_diverged && (facts.last_run_is_exact || facts.is_same_directory != Some(true)));
    let is_recognised = facts.is_same_directory.is_some_and(|is_same| is_same || 10 * coverage.matching() >= 9 * files);
    let continues = standing == Standing::OtherHost && is_recognised && !is_other_server && !has_preference;
    let is_first_meeting = !standing.is_known() && !continues;
    let lacks_many = lacking >= MANY_FILES && 3 * lacking > files;
    let is_copy = facts.is_same_directory == Some(false) || 2 * copied > coverage.matching();
    // With a cache, refusals are left to the guard against mass deletions.
    if !facts.has_guard || yes_delete >= Some(lacking) || (has_index && (lacks_many || !is_copy)) {
        return Verdict::Accept { is_first_meeting, doubt: None };
    }

    let is_partial = if is_first_meeting {
        // A script for snapshots with changing names always has `--prefer here`. A half-copied one adds hardly any files.
        lacks_many && has_preference && facts.target_is_backup && (MANY_FILES * added <= lacking || !facts.is_namesake)
    } else {
        // A directory may hold nothing but the dump of the day.
        let is_rotated = facts.is_same_directory == Some(true) && added >= lacking;
        lacks_many || (2 * lacking > files && !is_rotated)
    };
    if is_partial && !has_index {
        return Verdict::RefusePartial;
    }

    let doubt = match (coverage.emptied.clone(), coverage.missing.clone()) {
        (Some((files @ MANY_FILES.., path)), _) => Some(Doubt::Emptied { path, files }),
        // The square root lets "a few" grow with the source: 7 of 50 files, and 316 of 100,000.
        (_, Some((count, path)))
            if is_copy
                && ((count >= MANY_FILES && 2 * coverage.replacing < count)
                    || (2 * added < lacking && lacking > files.isqrt())) =>
        {
            Some(Doubt::Incomplete(path))
        }
        _ => None,
    };
    Verdict::Accept { is_first_meeting, doubt }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Expected, Indexed, New, OtherHost};
    use super::*;

    const SAME: Facts = Facts {
        standing: Expected,
        source_exists: true,
        source_is_empty: false,
        target_is_empty: false,
        target_is_backup: true,
        is_same_directory: Some(true),
        last_run_is_exact: true,
        looks_restored: false,
        is_namesake: true,
        has_preference: false,
        yes_delete: None,
        has_guard: true,
    };
    const COPY: Facts = Facts { is_same_directory: Some(false), ..SAME };
    const UNIDENTIFIED: Facts = Facts { is_same_directory: None, ..SAME };
    const EMPTY: Facts = Facts { source_is_empty: true, ..COPY };
    const CONTAINER: Facts = Facts { standing: OtherHost, ..SAME };
    const ELSEWHERE: Facts = Facts { standing: OtherHost, ..COPY };
    const REWRITTEN: Facts = Facts { standing: Indexed, looks_restored: true, ..SAME };
    const PREFERRED: Facts = Facts { standing: New, has_preference: true, ..COPY };

    fn at(count: usize) -> Option<(usize, RelPath)> {
        (count > 0).then(|| (count, RelPath::new("d").unwrap()))
    }

    fn lacks(lacking: usize, files: usize) -> Coverage {
        Coverage { files, lacking, missing: at(lacking.min(1)), ..Coverage::default() }
    }

    fn differs(changed: usize, diverged: usize) -> Coverage {
        Coverage { changed, diverged, ..lacks(0, 100) }
    }

    fn outcome(verdict: &Verdict) -> String {
        match verdict {
            Verdict::Compare => "compare".to_owned(),
            Verdict::RefuseEmpty => "empty".to_owned(),
            Verdict::RefusePartial => "partial".to_owned(),
            Verdict::Accept { is_first_meeting, doubt } => {
                let warning = match doubt {
                    None => "",
                    Some(Doubt::Emptied { .. }) => ", emptied",
                    Some(Doubt::Incomplete(_)) => ", incomplete",
                };
                format!("{}{warning}", if *is_first_meeting { "ask" } else { "go" })
            }
        }
    }

    #[test]
    fn source_without_comparison_is_judged_by_its_facts() {
        for (name, facts, expected) in [
            ("index", Facts { standing: Indexed, ..SAME }, "go"),
            ("first run", Facts { standing: New, target_is_empty: true, ..EMPTY }, "go"),
            ("index, and new files", REWRITTEN, "compare"),
            ("lost cache", SAME, "compare"),
            ("missing", Facts { standing: Indexed, source_exists: false, yes_delete: Some(9), ..EMPTY }, "empty"),
            ("bare mount point", EMPTY, "empty"),
            ("bare mount point, preferred", Facts { standing: New, has_preference: true, ..EMPTY }, "empty"),
            ("emptied, for the guard", Facts { standing: Indexed, ..EMPTY }, "go"),
            ("emptied and confirmed", Facts { yes_delete: Some(9), ..EMPTY }, "compare"),
        ] {
            assert_eq!(outcome(&judge(&facts, None)), expected, "{name}");
        }
    }

    #[test]
    fn compared_source_is_judged_by_its_files() {
        let dump = || Coverage { added: 1, ..lacks(1, 1) };
        for (name, facts, coverage, expected) in [
            ("a third", SAME, lacks(10, 30), "go"),
            ("over a third", SAME, lacks(10, 29), "partial"),
            ("half of few", SAME, lacks(9, 18), "go"),
            ("over half of few", SAME, lacks(2, 3), "partial"),
            ("confirmed", Facts { yes_delete: Some(10), ..COPY }, lacks(10, 11), "go"),
            ("too few confirmed", Facts { yes_delete: Some(9), ..COPY }, lacks(10, 11), "partial"),
            ("no guard", Facts { has_guard: false, ..COPY }, lacks(10, 11), "go"),
            ("next dump", CONTAINER, dump(), "go"),
            ("stray file in a mount point", COPY, dump(), "partial"),
            ("next dump without identity", UNIDENTIFIED, dump(), "partial"),
            ("snapshot", COPY, lacks(7, 55), "go"),
            ("renewed cache", COPY, Coverage { added: 10, replacing: 10, missing: at(10), ..lacks(10, 510) }, "go"),
            ("restore and work", COPY, Coverage { added: 10, missing: at(10), ..lacks(10, 510) }, "go, incomplete"),
            ("small snapshot", COPY, lacks(1, 2), "go"),
            ("large snapshot", COPY, lacks(300, 100_000), "go"),
            ("partial restore", COPY, lacks(8, 55), "go, incomplete"),
            ("restore without a directory", COPY, Coverage { missing: at(10), ..lacks(10, 999) }, "go, incomplete"),
            ("restore in place", SAME, Coverage { copied: 40, ..lacks(15, 55) }, "go, incomplete"),
            ("the same with an index", REWRITTEN, Coverage { copied: 1, ..lacks(2, 3) }, "go, incomplete"),
            ("half copied, for the guard", REWRITTEN, Coverage { copied: 10, ..lacks(10, 20) }, "go"),
            ("edits and deletions", REWRITTEN, Coverage { changed: 40, emptied: at(15), ..lacks(15, 55) }, "go"),
            ("deleted directory", SAME, Coverage { missing: at(15), ..lacks(15, 55) }, "go"),
            ("deletions without identity", UNIDENTIFIED, lacks(15, 55), "go"),
            ("inner mount point", SAME, Coverage { emptied: at(10), ..lacks(10, 99) }, "go, emptied"),
            ("small empty directory", SAME, Coverage { emptied: at(9), ..lacks(9, 99) }, "go"),
            ("container", CONTAINER, differs(100, 0), "go"),
            ("container, half copied", CONTAINER, lacks(10, 20), "partial"),
            ("container without identity", Facts { standing: OtherHost, ..UNIDENTIFIED }, differs(1, 0), "ask"),
            ("snapshot in a container", ELSEWHERE, differs(10, 0), "go"),
            ("other server", ELSEWHERE, differs(11, 0), "ask"),
            ("similar server", ELSEWHERE, differs(3, 2), "ask"),
            ("after skipped files", Facts { last_run_is_exact: false, ..ELSEWHERE }, differs(3, 2), "ask"),
            ("new server", ELSEWHERE, Coverage { names_other_machine: true, ..differs(1, 0) }, "ask"),
            ("cloned server", CONTAINER, differs(3, 2), "ask"),
            ("edit as the last run began", CONTAINER, differs(1, 1), "go"),
            ("files that it skipped", Facts { last_run_is_exact: false, ..CONTAINER }, differs(2, 2), "go"),
            ("other path", Facts { standing: New, ..SAME }, differs(1, 0), "ask"),
            ("other path, half copied", Facts { standing: New, ..SAME }, lacks(10, 20), "ask"),
            ("preferred", PREFERRED, dump(), "ask"),
            ("preferred in a container", Facts { has_preference: true, ..CONTAINER }, lacks(2, 3), "ask"),
            ("preferred, half copied", PREFERRED, Coverage { added: 1, ..lacks(10, 20) }, "partial"),
            ("preferred, renewed", PREFERRED, Coverage { added: 2, ..lacks(10, 20) }, "ask, incomplete"),
            (
                "wrong path",
                Facts { is_namesake: false, ..PREFERRED },
                Coverage { added: 9, ..lacks(10, 20) },
                "partial",
            ),
            (
                "no backup yet",
                Facts { target_is_backup: false, is_same_directory: None, ..PREFERRED },
                lacks(10, 20),
                "ask",
            ),
        ] {
            assert_eq!(outcome(&judge(&facts, Some(&coverage))), expected, "{name}");
        }
    }
}
