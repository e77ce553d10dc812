//! Holds a mass deletion until the user confirms it. This has no I/O.

use std::time::Duration;

use crate::engine::Keep;

/// The least number of files in a mass deletion.
const MANY: usize = 10;
/// The source counts as emptied if this many of its entries have lost all files for each entry that still has one.
const EMPTIED_PER_SURVIVOR: usize = 10;
/// A user is expected to notice a mistake within this time. Old versions must be kept this long to undo one.
const SAFE_AGE: Duration = Duration::from_hours(7 * 24);

/// The files that a run would remove from the backup.
#[derive(Default)]
pub(super) struct Loss {
    /// The number of files in the backup before the run.
    pub(super) files: usize,
    /// The deleted files whose content has not moved to another path, and their size.
    pub(super) deleted: usize,
    pub(super) bytes: u64,
    /// The files that have become ignored.
    pub(super) ignored: usize,
    /// True if an earlier run has held the deletion of one of them.
    pub(super) was_held: bool,
    /// The files of the source that have replaced one of equal size.
    pub(super) copied: usize,
    /// The entries of the top directory that have lost their last file, and those that still have one. Hidden files do not count,
    /// because `rm -r *` leaves them.
    pub(super) emptied: usize,
    pub(super) survivors: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Holds {
    pub(super) deleted: bool,
    pub(super) ignored: bool,
}

impl Loss {
    /// `confirmed` is the value of `--yes-delete`, and `keep` has the limits of the backup.
    pub(super) fn judge(&self, confirmed: usize, keep: Option<Keep>) -> Holds {
        let is_mass = |count: usize| count >= MANY && 2 * count > self.files;
        let is_half_copied = self.deleted >= MANY
            && 3 * self.deleted > self.files
            && 2 * self.copied > self.files.saturating_sub(self.deleted);
        let is_emptied = self.survivors * EMPTIED_PER_SURVIVOR <= self.emptied;
        let can_undo = keep.is_none_or(|keep| keep.age >= SAFE_AGE && self.bytes <= keep.bytes);
        let holds = Holds {
            deleted: (self.was_held && self.deleted > 0)
                || is_half_copied
                || (is_mass(self.deleted) && (is_emptied || !can_undo)),
            ignored: is_mass(self.ignored),
        };
        if self.held(holds) <= confirmed { Holds::default() } else { holds }
    }

    /// Returns the number of files whose removal needs a confirmation.
    pub(super) const fn held(&self, holds: Holds) -> usize {
        (if holds.deleted { self.deleted } else { 0 }) + (if holds.ignored { self.ignored } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_is_held_only_if_it_looks_like_an_accident_or_cannot_be_undone() {
        let loss = |deleted, survivors| Loss { files: 20, deleted, emptied: deleted, survivors, ..Loss::default() };
        let month = Some(Keep { age: 4 * SAFE_AGE, bytes: 100 });
        let day = Some(Keep { age: SAFE_AGE / 7, bytes: 100 });
        for (name, loss, confirmed, keep, is_held) in [
            ("emptied", loss(19, 1), 0, month, true),
            ("confirmed", loss(19, 1), 19, month, false),
            ("too few confirmed", loss(19, 1), 18, month, true),
            ("most files, but not all entries", loss(18, 2), 0, month, false),
            ("short --keep", loss(11, 9), 0, day, true),
            ("half, with a short --keep", loss(10, 10), 0, day, false),
            ("above --max-size", Loss { bytes: 101, ..loss(11, 9) }, 0, month, true),
            ("half copied", Loss { copied: 6, ..loss(10, 10) }, 0, month, true),
            ("held before", Loss { was_held: true, ..loss(1, 19) }, 0, month, true),
        ] {
            assert_eq!(loss.judge(confirmed, keep), Holds { deleted: is_held, ignored: false }, "{name}");
        }
        assert!(Loss { ignored: 11, ..loss(0, 9) }.judge(10, month).ignored);
    }
}
