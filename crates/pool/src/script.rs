//! Builds the `sh -c` command of a job. The values are parameters of the script, and never a part of its text.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use netbelt_base::quote::quote;

use super::parts::Part;
use super::placeholders::{Piece, Syntax};
use super::refusal::{Error, Refusal};
use super::shell::{self, Bashism, Context, Guard, PLACEHOLDER, Usage};
use super::substitution::Substitution;

/// The length limit of Linux for one argument, such as the script.
const MAX_SCRIPT_BYTES: usize = 128 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Script {
    sections: Vec<Section>,
    /// True if the script first copies its parameters to variables, because `$1` changes in functions and with `shift` or `set`.
    uses_variables: bool,
    /// True if the script then removes its parameters, because a file that it reads with `source` would take them for arguments.
    clears_parameters: bool,
    /// True if the script needs its parameters, although a sourced file should not see them.
    pub(super) exposes_parameters: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Section {
    pieces: Vec<(Piece, Usage)>,
    /// True for a word that `-X` repeats for each value.
    is_repeated: bool,
}

/// The ways in which releases refer to parameters. A job log can contain each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Current,
    /// Like `Current`, but the parameters are never removed.
    Inherited,
    /// Always `${1}`, with quotes only in a word.
    Positional,
    /// Always `${1}`, with quotes everywhere but in double quotes.
    Quoted,
}

impl Style {
    /// Returns true if values can be copied to variables, and be quoted for another shell.
    pub(super) const fn has_variables(self) -> bool {
        matches!(self, Self::Current | Self::Inherited)
    }
}

impl Script {
    pub(super) fn new(pieces: Vec<Piece>, repeats_words: bool, syntax: &Syntax) -> Result<Self, Refusal> {
        let text = marked(&pieces);
        let analysis = shell::analyse(&text).ok_or(Refusal::TooDeep)?;
        // After a placeholder, the rest of `$'..'` would lose its escapes.
        let opens_single_quotes =
            syntax.opens_single_quotes && Bashism::find(&text).iter().all(|kind| kind.name != "$'..'");
        let mut usages = analysis.usages.into_iter();
        let mut placed = Vec::new();
        for piece in pieces {
            let usage = if let Piece::Text(_) = piece { None } else { usages.next() };
            let usage = usage.unwrap_or(Usage { context: Context::Word, guards: Vec::new(), word: None });
            match (&piece, usage.context) {
                (Piece::Each(_) | Piece::Nth(..), Context::SingleQuotes) if !opens_single_quotes => {
                    return Err(Error::SingleQuotes.into());
                }
                (Piece::Each(_) | Piece::Nth(..), Context::QuotedDocument) => return Err(Error::QuotedDocument.into()),
                (Piece::Each(_) | Piece::Nth(..), Context::Escaped) => return Err(Refusal::Escaped),
                _ => placed.push((piece, usage)),
            }
        }
        let sections =
            if repeats_words { words(placed)? } else { vec![Section { pieces: placed, is_repeated: false }] };
        let has_source = !analysis.sourced.is_empty();
        // With `--shell`, the releases pass the job to a sourced file, which may rely on it.
        let may_clear = syntax.has_implicit_shell || analysis.sourced.iter().all(|name| name == b"activate");
        Ok(Self {
            sections,
            uses_variables: analysis.changes_parameters,
            clears_parameters: has_source && may_clear && !analysis.uses_parameters,
            exposes_parameters: has_source && may_clear && analysis.uses_parameters,
        })
    }

    pub(super) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.sections.iter().flat_map(|section| &section.pieces).map(|(piece, _)| piece)
    }

    /// Returns the placeholders that are not a whole argument.
    pub(super) fn embedded(&self) -> impl Iterator<Item = &Piece> {
        let pieces = self.sections.iter().flat_map(|section| &section.pieces);
        pieces.filter(|(_, usage)| matches!(usage.word, None | Some(0))).map(|(piece, _)| piece)
    }

    /// Returns true if the script accepts only some values.
    pub(super) fn has_guards(&self) -> bool {
        self.sections.iter().flat_map(|section| &section.pieces).any(|(_, usage)| !usage.guards.is_empty())
    }

    /// Returns the number of values whose references still fit into the script.
    pub(super) fn max_values(&self) -> usize {
        let reference = if self.uses_variables || self.has_guards() {
            r#"_wp12345=${12345} "${_wp12345?}" "#.len()
        } else {
            r#""${12345}" "#.len()
        };
        let mut fixed = 0;
        let mut per_value = 0;
        for section in &self.sections {
            for (piece, usage) in &section.pieces {
                let quotes = 2 * usize::from(usage.context == Context::SingleQuotes);
                let length = if let Piece::Text(text) = piece { text.len() } else { reference + quotes };
                *if section.is_repeated || matches!(piece, Piece::Each(_)) { &mut per_value } else { &mut fixed } +=
                    length;
            }
        }
        MAX_SCRIPT_BYTES.saturating_sub(fixed).checked_div(per_value).unwrap_or(usize::MAX)
    }

    /// Returns the script as GNU parallel logs it, with the values in place of the placeholders.
    pub(super) fn inlined(&self, filling: &Substitution<'_>) -> String {
        let text = |piece: &Piece| match piece {
            Piece::Each(part) => filling.job.iter().map(|value| quote(part.of(value))).collect::<Vec<_>>().join(" "),
            Piece::Nth(number, part) => {
                filling.index(*number).map_or_default(|nth| quote(part.of(&filling.job[nth])).into())
            }
            other => String::from_utf8_lossy(filling.piece(other, b"")).into_owned(),
        };
        self.pieces().map(text).collect()
    }

    /// Returns the arguments of the shell. The parameters are the job's values, followed by derived values such as that of `{/}`.
    pub(super) fn arguments(&self, filling: &Substitution<'_>, style: Style) -> Result<Vec<OsString>, Refusal> {
        let uses_variables = self.uses_variables && style.has_variables();
        let mut writer = Writer {
            filling,
            style,
            uses_variables,
            text: Vec::new(),
            parameters: filling.job.to_vec(),
            used: Vec::new(),
            requoted: Vec::new(),
        };
        for Section { pieces, is_repeated } in &self.sections {
            if *is_repeated {
                writer
                    .for_each_value(|writer, nth| pieces.iter().try_for_each(|piece| writer.piece(piece, Some(nth))))?;
            } else {
                for piece in pieces {
                    writer.piece(piece, None)?;
                }
            }
        }
        let Writer { text, parameters, mut used, requoted, .. } = writer;
        let mut script = Vec::new();
        if !requoted.is_empty() {
            script.extend(format!("{}; shift {}; ", copies("_wq", 1..=requoted.len()), requoted.len()).into_bytes());
        }
        if uses_variables && !used.is_empty() {
            used.sort_unstable();
            used.dedup();
            script.extend(format!("{}; ", copies("_wp", used)).into_bytes());
        }
        if self.clears_parameters && style == Style::Current {
            script.extend(b"set --; ");
        }
        script.extend(text);
        let start = [b"-c".to_vec(), script, b"sh".to_vec()];
        Ok(start.into_iter().chain(requoted).chain(parameters).map(OsString::from_vec).collect())
    }
}

/// Returns assignments that copy parameters to variables.
fn copies(prefix: &str, numbers: impl IntoIterator<Item = usize>) -> String {
    numbers.into_iter().map(|number| format!("{prefix}{number}=${{{number}}}")).collect::<Vec<_>>().join(" ")
}

/// Joins `pieces`, with a marker for each placeholder.
pub(super) fn marked<'a>(pieces: impl IntoIterator<Item = &'a Piece>) -> Vec<u8> {
    let text = |piece: &'a Piece| if let Piece::Text(text) = piece { text } else { &[PLACEHOLDER][..] };
    pieces.into_iter().flat_map(text).copied().collect()
}

/// Splits a script at blanks and operators, and marks the words that have a placeholder such as `{}`.
fn words(pieces: Vec<(Piece, Usage)>) -> Result<Vec<Section>, Refusal> {
    let is_boundary = |byte: &u8| b" \t\n;&|()<>`".contains(byte);
    let new = || Section { pieces: Vec::new(), is_repeated: false };
    let mut sections = Vec::new();
    let mut word = new();
    for (piece, usage) in pieces {
        let Piece::Text(text) = &piece else {
            word.is_repeated |= matches!(piece, Piece::Each(_));
            word.pieces.push((piece, usage));
            continue;
        };
        for run in text.chunk_by(|one, next| is_boundary(one) == is_boundary(next)) {
            let piece = (Piece::Text(run.to_vec()), usage.clone());
            if is_boundary(&run[0]) {
                sections
                    .extend([std::mem::replace(&mut word, new()), Section { pieces: vec![piece], is_repeated: false }]);
            } else {
                word.pieces.push(piece);
            }
        }
    }
    sections.push(word);
    let is_part_of_word = |section: &Section| {
        let text = marked(section.pieces.iter().map(|(piece, _)| piece));
        text.ends_with(b"\\")
            || text.ends_with(b"$")
            || b"'\"".iter().any(|quote| memchr::memchr_iter(*quote, &text).count() % 2 == 1)
    };
    match sections.iter().any(|section| section.is_repeated && is_part_of_word(section)) {
        true => Err(Refusal::CannotRepeat),
        false => Ok(sections),
    }
}

struct Writer<'a> {
    filling: &'a Substitution<'a>,
    style: Style,
    uses_variables: bool,
    text: Vec<u8>,
    parameters: Vec<Vec<u8>>,
    /// Numbers of the parameters that `text` refers to.
    used: Vec<usize>,
    /// Values that are quoted for another shell. They precede the parameters and are shifted away, so that `"$@"` does not have them.
    requoted: Vec<Vec<u8>>,
}

impl Writer<'_> {
    /// Writes a piece. `only` is the index of the value for `{}` in a repeated word.
    fn piece(&mut self, (piece, usage): &(Piece, Usage), only: Option<usize>) -> Result<(), Refusal> {
        match piece {
            Piece::Each(part) if only.is_none() => {
                self.for_each_value(|writer, nth| writer.reference(Some(nth), *part, usage))
            }
            Piece::Each(part) => self.reference(only, *part, usage),
            Piece::Nth(number, part) => self.reference(self.filling.index(*number), *part, usage),
            Piece::Text(_) | Piece::Number | Piece::Worker => {
                self.text.extend_from_slice(self.filling.piece(piece, b""));
                Ok(())
            }
        }
    }

    fn for_each_value(
        &mut self,
        mut write: impl FnMut(&mut Self, usize) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        (0..self.filling.job.len()).try_for_each(|nth| {
            self.text.extend((nth > 0).then_some(b' '));
            write(self, nth)
        })
    }

    /// Writes a reference to a part of the value with index `nth`, or to an empty value.
    fn reference(&mut self, nth: Option<usize>, part: Part, usage: &Usage) -> Result<(), Refusal> {
        if nth.is_none() && self.filling.drops_missing && usage.context == Context::Word {
            return Ok(());
        }
        let job = self.filling.job;
        let original = nth.map_or(&[][..], |nth| part.of(&job[nth]));
        let value = if self.style.has_variables() {
            let arithmetic = (usage.context == Context::Arithmetic).then_some(&Guard::Number);
            self.filling.guarded(original, arithmetic.into_iter().chain(&usage.guards))?
        } else {
            original.to_vec()
        };
        let number = match nth {
            Some(nth) if part == Part::Whole => nth + 1,
            Some(_) | None => {
                self.parameters.push(original.to_vec());
                self.parameters.len()
            }
        };
        // With `?`, an exported function fails in another shell, where the variable is missing.
        let name = if value != original {
            self.requoted.push(value);
            format!("_wq{}?", self.requoted.len())
        } else if self.uses_variables {
            self.used.push(number);
            format!("_wp{number}?")
        } else {
            number.to_string()
        };
        let is_quoted = match usage.context {
            Context::DoubleQuotes => false,
            Context::Document | Context::Arithmetic => self.style == Style::Quoted,
            _ => true,
        };
        let quote = if is_quoted { "\"" } else { "" };
        let single = if usage.context == Context::SingleQuotes { "'" } else { "" };
        self.text.extend_from_slice(format!("{single}{quote}${{{name}}}{quote}{single}").as_bytes());
        Ok(())
    }
}
