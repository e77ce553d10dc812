//! The values that replace placeholders.

use super::placeholders::Piece;

/// Returns the index of the value for `{number}` in a job with `values` values.
pub(super) fn index(number: isize, values: usize) -> Option<usize> {
    let index = if number < 0 { values.checked_add_signed(number)? } else { number.unsigned_abs() - 1 };
    (index < values).then_some(index)
}

/// The values that replace the placeholders of one command.
pub(super) struct Substitution<'a> {
    pub(super) job: &'a [Vec<u8>],
    pub(super) number: String,
    pub(super) worker: &'a [u8],
    /// True if a word vanishes that is only a placeholder without a value.
    pub(super) drops_missing: bool,
}

impl Substitution<'_> {
    pub(super) fn index(&self, number: isize) -> Option<usize> {
        index(number, self.job.len())
    }

    /// Returns the text of `piece`. `each` is the value for `{}`.
    pub(super) fn piece<'a>(&'a self, piece: &'a Piece, each: &'a [u8]) -> &'a [u8] {
        match piece {
            Piece::Text(text) => text,
            Piece::Each(part) => part.of(each),
            Piece::Nth(number, part) => self.index(*number).map_or(b"", |nth| part.of(&self.job[nth])),
            Piece::Number => self.number.as_bytes(),
            Piece::Worker => self.worker,
        }
    }
}
