//! Splits a command into text and placeholders, and rejects braces that were meant as a placeholder but are none.

use super::parts::Part;
use super::refusal::Refusal;
use super::shell::is_shell;

/// Maximum length of the text between a placeholder's braces.
const MAX_INSIDE: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece {
    Text(Vec<u8>),
    /// A placeholder for all values of the job, such as `{}` or `{/}`.
    Each(Part),
    /// A placeholder for one value, such as `{2}` or `{-1}`. The number is never 0.
    Nth(isize, Part),
    Number,
    Worker,
}

/// Determines which braces of a command are placeholders.
#[derive(Clone, Debug)]
pub struct Syntax {
    /// The text that stands for the job, `{}` by default.
    pub job: Vec<u8>,
    /// Maximum number of values in a job.
    pub values: usize,
    /// True if each job is one line of stdin. Such commands rarely need `{1}`, so it is text wherever it may be.
    pub is_plain_line: bool,
    /// False with `-I`: braces that are no placeholder are text, whatever they look like.
    pub is_strict: bool,
    /// True without `--shell`. A script is then read as GNU parallel reads it, so a placeholder can be in single quotes.
    pub has_implicit_shell: bool,
    /// If false, an empty value is an error where a path needs a name.
    pub allows_empty: bool,
    /// The names of the columns, if the list has a header.
    pub names: Vec<Vec<u8>>,
}

/// State for parsing all words of a command.
struct Parser<'a> {
    syntax: &'a Syntax,
    /// True if the current word is certainly a script for a shell.
    is_script: bool,
    /// True if the command starts a program that may expand `${1}` itself.
    has_shell: bool,
    /// True if the command has `{0}`, as a format string of Python has.
    has_format_string: bool,
    has_regex_tool: bool,
    /// True if the command has a program whose language uses braces.
    has_interpreter: bool,
    has_git: bool,
    /// The first braces that were taken for text, although they may be meant as a placeholder.
    unsure: Option<String>,
    /// The first `{N}` that was taken for text, although N is just one above the number of values.
    doubtful: Option<String>,
    /// The warning for the first placeholder that may be meant as text.
    replaced: Option<String>,
    /// The first braces that look like a placeholder, but are none.
    unknown: Option<Refusal>,
}

pub(super) struct Parsed {
    pub(super) words: Vec<Vec<Piece>>,
    /// Warnings about braces that have two readings.
    pub(super) warnings: Vec<String>,
    /// True if a shell gets the values.
    pub(super) has_shell: bool,
}

impl Syntax {
    /// Returns the syntax in which only `job` and the numbers up to `values` stand for values.
    pub fn plain(job: &[u8], values: usize) -> Self {
        Self {
            job: job.to_vec(),
            values,
            is_plain_line: false,
            is_strict: false,
            has_implicit_shell: false,
            allows_empty: false,
            names: Vec::new(),
        }
    }

    pub fn has_placeholder(&self, word: &[u8]) -> Result<bool, Refusal> {
        Ok(self.parse(&[word], false)?.words.iter().flatten().any(|piece| !matches!(piece, Piece::Text(_))))
    }

    /// Splits each word. Values are inserted only afterwards, so a `{}` inside a value is never expanded.
    pub(super) fn parse(&self, words: &[&[u8]], is_script: bool) -> Result<Parsed, Refusal> {
        let line = words.join(&b' ');
        let perl = perl_expression(&line).filter(|_| !self.job.starts_with(b"{=")).map(lossy);
        if self.is_strict && has_braces_of_find(&line) {
            return Err(Refusal::Find);
        }
        let names: Vec<_> = line.split(|byte| b" \t\n|;&(/'\"`".contains(byte)).collect();
        let has = |tools: &str| names.iter().any(|name| tools.split(' ').any(|tool| tool.as_bytes() == *name));
        let has_awk = names.iter().any(|name| name.ends_with(b"awk"));
        let names_shell = names.iter().any(|name| is_shell(name));
        let mut parser = Parser {
            syntax: self,
            is_script,
            has_shell: names_shell || has("ssh su perl -c --command"),
            has_format_string: line.windows(3).any(|three| three == b"{0}"),
            has_regex_tool: has_awk || names.iter().any(|name| name.ends_with(b"grep")) || has("sed perl rg -regex =~"),
            has_interpreter: has_awk || has("sed perl jq yq python python3 ruby node"),
            has_git: has("git"),
            unsure: perl.clone(),
            doubtful: None,
            replaced: None,
            unknown: perl.map(Refusal::Perl),
        };
        let split = |(nth, word): (usize, &&[u8])| {
            let follows_c = matches!(words[..nth], [.., [b'-', flags @ ..]] if flags.contains(&b'c'));
            parser.is_script = is_script || names_shell && follows_c;
            parser.pieces(word)
        };
        let words = words.iter().enumerate().map(split).collect::<Result<Vec<_>, _>>()?;
        let has_piece = |wanted: fn(&Piece) -> bool| words.iter().flatten().any(wanted);
        // Even with `-I`, the job is not appended to a command whose only placeholder is wrong.
        let appends = !has_piece(|piece| !matches!(piece, Piece::Text(_)));
        if let Some(refusal) = parser.unknown.filter(|_| self.is_strict || appends) {
            return Err(refusal);
        }
        if let Some(text) = parser.doubtful.filter(|_| has_piece(|piece| matches!(piece, Piece::Nth(..)))) {
            return Err(Refusal::NoSuchValue { text, values: self.values });
        }
        let unsure = parser.unsure.map(|text| format!("{text} is passed as text, and not as a placeholder"));
        let warnings = unsure.into_iter().chain(parser.replaced).collect();
        Ok(Parsed { words, warnings, has_shell: is_script || parser.has_shell })
    }
}

impl Parser<'_> {
    fn pieces(&mut self, text: &[u8]) -> Result<Vec<Piece>, Refusal> {
        let (mut pieces, mut start, mut at) = (Vec::new(), 0, 0);
        while at < text.len() {
            let Some((length, piece)) = self.placeholder(&text[start..at], &text[at..])? else {
                at += 1;
                continue;
            };
            pieces.extend((start < at).then(|| Piece::Text(text[start..at].to_vec())));
            pieces.push(piece);
            at += length;
            start = at;
        }
        if start < at || pieces.is_empty() {
            pieces.push(Piece::Text(text[start..].to_vec()));
        }
        Ok(pieces)
    }

    /// Parses a placeholder at the start of `text`, and returns it with its length. `before` is the text since the last placeholder.
    fn placeholder(&mut self, before: &[u8], text: &[u8]) -> Result<Option<(usize, Piece)>, Refusal> {
        if !self.syntax.job.is_empty() && text.starts_with(&self.syntax.job) {
            return Ok(Some((self.syntax.job.len(), Piece::Each(Part::Whole))));
        }
        let Some(inside) = text.strip_prefix(b"{") else { return Ok(None) };
        let Some(end) = inside.iter().take(MAX_INSIDE).position(|byte| *byte == b'}') else { return Ok(None) };
        let inside = &inside[..end];
        let dollars = before.iter().rev().take_while(|byte| **byte == b'$').count();
        let is_escaped = before[..before.len() - dollars].ends_with(b"\\");
        let may_be_parameter = dollars > 0 && !inside.ends_with(b".");
        let is_parameter = may_be_parameter && (dollars - usize::from(is_escaped)) % 2 == 1;
        if is_parameter && (self.is_script || self.has_shell) {
            let Syntax { values, is_plain_line, ref names, .. } = *self.syntax;
            let is_value = |(number, _): (isize, Part)| !is_plain_line && (1..=values).contains(&number.unsigned_abs());
            if !self.is_script && (column(inside, names).is_some() || numbered(inside).is_some_and(is_value)) {
                self.unsure.get_or_insert_with(|| format!("${{{}}}", lossy(inside)));
            }
            return Ok(None);
        }
        let piece = match (column(inside, &self.syntax.names), inside) {
            (Some((number, part)), _) => {
                let name = &self.syntax.names[number - 1];
                if self.syntax.names[number..].contains(name) {
                    return Err(Refusal::AmbiguousColumn(lossy(name)));
                }
                Part::named(part).map(|part| Piece::Nth(number.cast_signed(), part))
            }
            (None, b"") => None,
            (None, b"#") => Some(Piece::Number),
            (None, b"%") => Some(Piece::Worker),
            (None, _) => match (Part::named(inside), numbered(inside)) {
                (Some(part), _) => Some(Piece::Each(part)),
                // The first fault is reported, and not a number in a Perl expression.
                (None, Some(_)) if self.unknown.is_some() && self.syntax.is_strict => None,
                (None, Some((number, part))) => self.numbered(before, inside, number, part)?,
                (None, None) => {
                    self.check_name(before, inside);
                    None
                }
            },
        };
        if may_be_parameter && piece.is_some() {
            let text = format!("${{{}}}", lossy(inside));
            // In `sh -c "rm \${1}"`, the backslash saves the parameter for the inner shell. An unknown program can run
            // `rm build/${1}` too.
            if is_escaped && self.has_shell || before.ends_with(b"/$") && !self.has_interpreter {
                self.unsure.get_or_insert(text);
                return Ok(None);
            } else if is_parameter {
                self.replaced
                    .get_or_insert(format!("{text} becomes $ and a value, because the command names no shell"));
            }
        }
        Ok(piece.map(|piece| (end + 2, piece)))
    }

    fn numbered(&mut self, before: &[u8], inside: &[u8], number: isize, part: Part) -> Result<Option<Piece>, Refusal> {
        let Syntax { values, is_plain_line, is_strict, .. } = *self.syntax;
        let (is_bare, last) = (part == Part::Whole, before.last().copied().unwrap_or(b' '));
        if number == 0 || is_bare && ends_with_character_class(before) {
            return Ok(None);
        }
        let text = format!("{{{}}}", lossy(inside));
        let is_text = !is_strict
            || is_bare
                && match last {
                    b'$' | b'\\' => true,
                    b'@' if self.has_git && !before.ends_with(b"git@") => true,
                    b']' | b')' if self.has_regex_tool => true,
                    _ => self.has_format_string,
                };
        // For example `(ab){2}`, `x^{-1}` or `{"a":{1}}`.
        let may_be_text = is_bare && (b"])^".contains(&last) || before.ends_with(b"\":"));
        let follows_atom = is_bare && number > 0 && (last.is_ascii_alphanumeric() || last == b'.');
        if number.unsigned_abs() <= values {
            let is_doubted = is_text || may_be_text || follows_atom && self.has_regex_tool;
            if !is_doubted || number > 0 && !is_plain_line {
                if is_bare && is_plain_line {
                    self.replaced.get_or_insert(format!(
                        "{text} is replaced by the line, but was text before 0.2.0: write {{}} for the line, or add -I {{}} for text"
                    ));
                }
                return Ok(Some(Piece::Nth(number, part)));
            }
        } else if !is_text && !may_be_text {
            let is_in_regex = is_bare && self.has_regex_tool && !before.is_empty();
            if number < 2 || !follows_atom && !is_in_regex {
                return Err(Refusal::NoSuchValue { text, values });
            }
            if number.unsigned_abs() == values + 1 {
                self.doubtful.get_or_insert_with(|| text.clone());
            }
            if is_in_regex && !b" /".contains(&last) {
                return Ok(None);
            }
        }
        // 0.2.0 has replaced the number in spite of `-I {}`.
        if !is_text || !is_strict && self.syntax.job == b"{}" && number.unsigned_abs() <= values {
            self.unsure.get_or_insert(text);
        }
        Ok(None)
    }

    /// Takes note if the list has a header, and `inside` looks like the name of a column.
    fn check_name(&mut self, before: &[u8], inside: &[u8]) {
        let names = &self.syntax.names;
        let simplified =
            |name: &[u8]| lossy(name).to_lowercase().replace(|c: char| c.is_whitespace() || "_-".contains(c), "");
        let stem = simplified(inside.trim_ascii_end().split(|byte| b"./".contains(byte)).next().unwrap_or_default());
        let is_similar =
            |name: &&Vec<u8>| !name.is_empty() && [&stem, &simplified(inside)].contains(&&simplified(name));
        let similar = names.iter().find(is_similar).filter(|_| !inside.starts_with(b" "));
        // `{{json .}}` is a template of Go or Jinja.
        if names.is_empty() || similar.is_none() && before.ends_with(b"{") {
            return;
        }
        let name = lossy(inside);
        let has_words = name.starts_with(char::is_alphanumeric) && name.contains(char::is_alphabetic);
        let is_prose = has_words && name.chars().all(|c| c.is_alphabetic() || c == ' ');
        let braces = format!("{{{name}}}");
        if let Some(similar) = similar {
            self.unknown.get_or_insert(Refusal::SimilarColumn { name, similar: lossy(similar) });
        } else if is_name(inside) || is_prose && !self.has_interpreter {
            let known = names.iter().map(|name| format!("{{{}}}", lossy(name))).collect::<Vec<_>>().join(" ");
            self.unknown.get_or_insert(Refusal::UnknownColumn { name, known });
        } else if !has_words || self.has_interpreter || !self.syntax.is_strict || before.ends_with(b"$") {
            return;
        }
        self.unsure.get_or_insert(braces);
    }
}

/// Parses a column name with an optional suffix such as `.`. Returns the number of the column and the suffix.
pub(super) fn column<'a>(inside: &'a [u8], names: &[Vec<u8>]) -> Option<(usize, &'a [u8])> {
    let named = (1_usize..).zip(names).filter(|(_, name)| !name.is_empty());
    let parts = named.filter_map(|(number, name)| Some((number, inside.strip_prefix(&name[..])?)));
    parts.filter(|(_, part)| Part::named(part).is_some()).min_by_key(|(_, part)| part.len())
}

/// Parses a number with an optional suffix.
fn numbered(inside: &[u8]) -> Option<(isize, Part)> {
    let sign = usize::from(inside.starts_with(b"-"));
    let (number, part) = inside.split_at(sign + inside[sign..].iter().take_while(|byte| byte.is_ascii_digit()).count());
    Some((str::from_utf8(number).ok()?.parse().ok()?, Part::named(part)?))
}

/// Returns true if the text in braces looks like the name of a column, and not like awk, JSON or a brace expansion.
pub(super) fn is_name(inside: &[u8]) -> bool {
    const AWK: [&[u8]; 9] = [b"print", b"printf", b"next", b"exit", b"getline", b"delete", b"if", b"for", b"while"];
    let is_letter = |byte: &u8| byte.is_ascii_alphabetic() || *byte == b'_' || !byte.is_ascii();
    let first_word = inside.split(|byte| *byte == b' ').next().unwrap_or_default();
    // Unlike `{Size(MB)}` and `{Last, first}`, code begins in lower case.
    let is_title = inside.first().is_some_and(u8::is_ascii_uppercase);
    let is_phrase = is_title && inside.contains(&b' ');
    inside.first().is_some_and(|first| is_letter(first) || first.is_ascii_digit() || *first == b'-')
        && inside.iter().any(is_letter)
        && inside.iter().all(|byte| {
            is_letter(byte) || byte.is_ascii_digit() || b" -./#%?'&()[]".contains(byte) || *byte == b',' && is_phrase
        })
        && (is_title || !first_word.iter().any(|byte| b"([".contains(byte)))
        && !inside.windows(2).any(|pair| pair == b".." || pair == b"--")
        && !AWK.contains(&first_word)
}

/// Returns true if `text` ends like `[0-9]`, `[^,]`, `[[:digit:]]` or `\d`, so that a number in braces is a repetition.
fn ends_with_character_class(text: &[u8]) -> bool {
    match text {
        [.., b'\\', b'd' | b'w' | b's' | b'D' | b'W' | b'S'] | [.., b':', b']', b']'] => true,
        [class @ .., b']'] => memchr::memrchr(b'[', class).is_some_and(|open| {
            class[open + 1..].starts_with(b"^")
                || class[open..]
                    .windows(3)
                    .any(|range| matches!(range, b"0-9" | b"1-9" | b"a-z" | b"A-Z" | b"a-f" | b"A-F"))
        }),
        _ => false,
    }
}

/// Returns true if `line` has a `{}` in the command of find's `-exec`, and no `\{\}` before it stands for the file that was found.
fn has_braces_of_find(line: &[u8]) -> bool {
    let words = line.split(|byte| b" \t\n'\"\\(`|&".contains(byte)).filter(|word| !word.is_empty());
    let words: Vec<_> = words.skip_while(|word| !word.ends_with(b"find")).collect();
    let mut is_in_action = false;
    words.windows(2).any(|pair| {
        let is_end = pair[1].starts_with(b";") || pair[0].ends_with(b"{") && pair[1].starts_with(b"}");
        is_in_action = matches!(pair[1], b"-exec" | b"-execdir" | b"-ok" | b"-okdir") || is_in_action && !is_end;
        is_in_action && pair[1].windows(2).any(|two| two == b"{}")
    })
}

/// Finds GNU parallel's `{= .. =}` or `{2= .. =}`.
fn perl_expression(line: &[u8]) -> Option<&[u8]> {
    let end = line.windows(2).rposition(|pair| pair == b"=}")?;
    let is_start = |at: &usize| {
        let mut inside = line[at + 1..end].iter().skip_while(|byte| byte.is_ascii_digit() || **byte == b'-');
        inside.next() == Some(&b'=')
    };
    memchr::memchr_iter(b'{', &line[..end]).find(is_start).map(|start| &line[start..end + 2])
}

fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the words of `command`, and returns its number of placeholders.
    fn count(command: &str, values: usize, names: &[&str]) -> Result<usize, Refusal> {
        let names = names.iter().map(|name| name.as_bytes().to_vec()).collect();
        let syntax = Syntax { is_plain_line: values == 1, is_strict: true, names, ..Syntax::plain(b"{}", values) };
        let words: Vec<_> = command.split('~').map(str::as_bytes).collect();
        Ok(syntax.parse(&words, false)?.words.iter().flatten().filter(|piece| !matches!(piece, Piece::Text(_))).count())
    }

    #[test]
    fn text_that_looks_like_a_placeholder_is_kept() {
        let always =
            r#"awk~{print $1}|awk~{print NR}|awk~{ size }|{"size":1}|{a,b}|{1..3}|{a..z}|[0-9]{2}|\d{1}|{0}|{=}|{n++}"#;
        for command in always.split('|') {
            for (values, names) in [(1, &[][..]), (2, &[]), (usize::MAX, &["size"])] {
                assert_eq!(count(command, values, names), Ok(0), "{command}");
            }
        }
        for command in
            "${1}|a{3}|^.{80}|(ab){2}|sed~s/ {2}//|git~HEAD@{1}|git~@{-1}|'{0} {1} {2}'.format|{name}".split('|')
        {
            assert_eq!(count(command, 1, &[]), Ok(0), "{command}");
        }
    }

    #[test]
    fn number_without_a_value_is_rejected() {
        assert_eq!(count("mv~{1}~x{1.}~{-1/}", 1, &[]), Ok(3));
        for command in ["mv~{2}", "rm~build/{2}", "cp~{1}~out{2}", "x{2.}", "{-2}", "grep~{2}", "{1}.{2}"] {
            assert!(matches!(count(command, 1, &[]), Err(Refusal::NoSuchValue { .. })), "{command}");
        }
    }

    #[test]
    fn perl_expression_is_rejected() {
        for command in ["log.{= $_++ =}", "{=s/a/b/=}", "{2= s/a{2}/b/ =}", "{=~uq~=}", "{-1==}"] {
            assert!(matches!(count(command, 2, &[]), Err(Refusal::Perl(_))), "{command}");
        }
    }

    #[test]
    fn unknown_column_is_rejected() {
        let parse = |command| count(command, usize::MAX, &["New Name", "Price ($)", "id", "id"]);
        assert_eq!(parse("{New Name/.}{Price ($)}"), Ok(2));
        for command in ["{New name}", "{new_name.}", "{price ($)}", "{New Name }"] {
            assert!(matches!(parse(command), Err(Refusal::SimilarColumn { .. })), "{command}");
        }
        for command in ["{Old name}", "{2nd name}", "{Größe (kB)}", "{No.}", "{e-mail/}"] {
            assert!(matches!(parse(command), Err(Refusal::UnknownColumn { .. })), "{command}");
        }
        assert_eq!(parse("{id}"), Err(Refusal::AmbiguousColumn("id".to_owned())));
    }
}
