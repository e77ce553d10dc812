//! The values that replace placeholders, and the check that an empty value does not change the meaning of a path.

use super::parts::Part;
use super::placeholders::Piece;
use super::refusal::Refusal;
use super::shell::{Guard, PLACEHOLDER};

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
    /// True if a value may be read as code.
    pub(super) allows_code: bool,
}

impl Substitution<'_> {
    pub(super) fn index(&self, number: isize) -> Option<usize> {
        index(number, self.job.len())
    }

    /// Returns `value` as the code behind `guards` needs it.
    pub(super) fn guarded<'g>(
        &self,
        value: &[u8],
        guards: impl IntoIterator<Item = &'g Guard>,
    ) -> Result<Vec<u8>, Refusal> {
        let mut value = value.to_vec();
        for guard in guards {
            match guard.apply(&value) {
                Err(refusal) if self.allows_code && refusal.is_code() => {}
                guarded => value = guarded?,
            }
        }
        Ok(value)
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

/// Returns the value that `piece` takes a part of. `each` is the value for `{}`, and a missing value is empty.
fn source<'a>(piece: &Piece, job: &'a [Vec<u8>], each: &'a [u8]) -> Option<(Part, &'a [u8])> {
    match piece {
        Piece::Each(part) => Some((*part, each)),
        Piece::Nth(number, part) => Some((*part, index(*number, job.len()).map_or(b"", |nth| &job[nth]))),
        Piece::Text(_) | Piece::Number | Piece::Worker => None,
    }
}

/// Returns true if `piece` gives no text, or loses its file name, as `{.}` of `dir/.git` does.
pub(super) fn is_empty(piece: &Piece, job: &[Vec<u8>], each: &[u8]) -> bool {
    source(piece, job, each).is_some_and(|(part, value)| {
        part.of(value).is_empty() || (part == Part::Stem && part.of(value).ends_with(b"/") && !value.ends_with(b"/"))
    })
}

/// Returns the placeholder, as the user can write it.
pub(super) fn spelling(piece: &Piece) -> String {
    let suffix =
        |part| ["", ".", "/", "//", "/."].into_iter().find(|signs| Part::named(signs.as_bytes()) == Some(part));
    match piece {
        Piece::Each(part) => format!("{{{}}}", suffix(*part).unwrap_or_default()),
        Piece::Nth(number, part) => format!("{{{number}{}}}", suffix(*part).unwrap_or_default()),
        Piece::Text(_) | Piece::Number | Piece::Worker => String::new(),
    }
}

/// Returns the reason to refuse a job for which `piece` is empty.
pub(super) fn refusal(piece: &Piece, job: &[Vec<u8>]) -> Refusal {
    let has_slash =
        |each: &Vec<u8>| matches!(source(piece, job, each), Some((Part::Name | Part::NameStem, [.., b'/'])));
    let cure = match job.iter().any(has_slash) {
        true => "remove the slash at the end of the value",
        false => "correct or remove this job",
    };
    Refusal::EmptyName { placeholder: spelling(piece), cure }
}

/// Returns a `{//}` that follows a slash, and is `.` for this job.
pub(super) fn dot_name<'a>(line: &'a [Piece], job: &[Vec<u8>]) -> Option<&'a Piece> {
    line.windows(2).find_map(|pair| {
        let [Piece::Text(text), piece] = pair else { return None };
        let is_dot = |each: &Vec<u8>| matches!(source(piece, job, each), Some((part @ Part::Directory, value)) if part.of(value) == b".");
        (text.iter().rfind(|byte| !is_quote(**byte)) == Some(&b'/') && job.iter().any(is_dot)).then_some(piece)
    })
}

const fn is_quote(byte: u8) -> bool {
    matches!(byte, b'\'' | b'"' | b'\\')
}

/// Returns true if `code` deletes files, and a path in it takes a name from `$1` or the like, or from a variable that is set to `$1` or
/// to a placeholder. The value behind a parameter is unknown, so other code must not be refused for an empty one.
pub(super) fn has_parameter_as_name(code: &[u8]) -> bool {
    if !code.split(|byte| !byte.is_ascii_alphanumeric()).any(|word| matches!(word, b"rm" | b"delete")) {
        return false;
    }
    let text: Vec<_> = code.iter().copied().filter(|byte| !is_quote(*byte)).collect();
    let is_copy = |name: &[u8]| {
        let assignment = [name, b"="].concat();
        memchr::memmem::find_iter(&text, &assignment).any(|at| {
            matches!(
                text[at + assignment.len()..],
                [PLACEHOLDER, ..] | [b'$', b'0'..=b'9', ..] | [b'$', b'{', b'0'..=b'9', ..]
            )
        })
    };
    memchr::memchr_iter(b'$', &text).any(|at| {
        let braced = text[at + 1..].strip_prefix(b"{");
        let rest = braced.unwrap_or(&text[at + 1..]);
        let is_parameter = matches!(rest, [b'0'..=b'9' | b'@' | b'*', ..]);
        let letters = rest.iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_').count();
        let (name, tail) = rest.split_at(if is_parameter { 1 } else { letters });
        let end = braced.and_then(|_| memchr::memchr(b'}', tail)).map_or(0, |brace| brace + 1);
        // `${1:?}` and `${1:-name}` are never empty.
        let is_checked = braced.is_some() && tail.starts_with(b":");
        (is_parameter || (letters > 0 && is_copy(name))) && !is_checked && lacks_name(&text[..at], &tail[end..])
    })
}

/// Returns an empty placeholder that was to be a name in a path. `line` is the whole command, with blanks between its words.
pub(super) fn empty_name<'a>(line: &'a [Piece], job: &[Vec<u8>], each: &[u8]) -> Option<&'a Piece> {
    if !line.iter().any(|piece| is_empty(piece, job, each)) {
        return None;
    }
    let mut text = vec![b' '];
    let mut gaps = Vec::new();
    for piece in line {
        match (piece, source(piece, job, each)) {
            (Piece::Text(literal), _) => text.extend(literal.iter().filter(|byte| !is_quote(**byte))),
            // Only the slashes and dots of a value have a meaning.
            (_, Some((part, value))) => {
                text.extend(part.of(value).iter().map(|byte| if b"/.".contains(byte) { *byte } else { b'x' }));
            }
            (_, None) => text.push(b'x'),
        }
        gaps.extend(is_empty(piece, job, each).then_some((text.len(), piece)));
    }
    gaps.into_iter().find(|(at, _)| lacks_name(&text[..*at], &text[*at..])).map(|(_, piece)| piece)
}

/// Returns true if a name is missing between `before` and `after`, as in `build/`, `/bin`, `build/.`, `*` or after `cd`.
fn lacks_name(before: &[u8], after: &[u8]) -> bool {
    let is_boundary = |byte: u8| b"/ \t\n;&|()<>`=:,{}?".contains(&byte);
    let is_filler = |byte: &&u8| b".*".contains(byte);
    let (head, left_filler) = before.split_at(before.len() - before.iter().rev().take_while(is_filler).count());
    let (right_filler, tail) = after.split_at(after.iter().take_while(is_filler).count());
    let left = head.last().copied().unwrap_or(b' ');
    let right = tail.first().copied().unwrap_or(b' ');
    let is_pattern = left_filler.contains(&b'*') || right_filler.contains(&b'*');
    let mut words = head.rsplit(|byte| is_boundary(*byte)).filter(|word| !word.is_empty() && *word != b"--");
    let follows_cd = left == b' ' && matches!(words.next(), Some(b"cd" | b"pushd"));
    // The replacement in `sed 1,3s/old//` may be empty.
    let command =
        head.rsplit(|byte| *byte == b'/').nth(2).and_then(|start| start.strip_suffix(b"s")).unwrap_or_default();
    let is_replacement = right == b'/'
        && matches!(command.iter().rfind(|byte| !b"0123456789,$".contains(byte)), Some(b' ' | b';'))
        && [&b"sed "[..], b"perl "].iter().any(|tool| memchr::memmem::find(head, tool).is_some());
    is_boundary(left)
        && (is_boundary(right) || after.starts_with(b"*"))
        && (left == b'/' || right == b'/' || is_pattern || follows_cd)
        && !is_replacement
}
