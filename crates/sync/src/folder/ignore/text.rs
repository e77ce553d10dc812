//! Turns the bytes of an ignore file into rules.

use gix_glob::Pattern;
use gix_glob::pattern::Case;
use gix_glob::wildmatch::Mode;

pub(super) const MAX_FILE_BYTES: u64 = 256 * 1024;
/// Maximum number of patterns to which the braces of one line expand.
const MAX_EXPANSIONS: usize = 256;

/// One line of an ignore file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rule {
    text: String,
    /// The pattern that git reads, followed by others that the user can have meant. The rule matches if any of them does.
    readings: Vec<Pattern>,
    /// The bytes that each matching path contains.
    required: ByteSet,
    /// True for a default rule, which was written for the files of editors.
    spares_directories: bool,
}

/// A set of bytes, in which a byte above 127 stands for the same one without its high bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ByteSet(u128);

impl ByteSet {
    pub(super) fn of<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> Self {
        Self(bytes.into_iter().fold(0, |set, byte| set | 1 << (byte & 127)))
    }
}

impl Rule {
    fn new(line: &[u8]) -> Option<Self> {
        let line = without_trailing_spaces(line);
        if line.starts_with(b"#") {
            return None;
        }
        let text = String::from_utf8_lossy(line).into_owned();
        let mut readings = vec![Pattern::from_bytes(line)?];
        let trimmed = if text.ends_with("\\ ") {
            &text
        } else {
            text.trim_end_matches(|char: char| char.is_whitespace() && char != '\r')
        };
        let closed = trimmed.rfind(']').unwrap_or(0);
        let literal = format!("{}{}", &trimmed[..closed], trimmed[closed..].replace("\\[", "[").replace('[', "\\["));
        for other in expand_braces(literal).iter().filter(|other| other.as_bytes() != line) {
            let other = Pattern::from_bytes(other.as_bytes());
            readings.extend(other.filter(|other| other.is_negative() == line.starts_with(b"!")));
        }
        let literals = |it: &Pattern| {
            ByteSet::of(it.text.iter().take_while(|byte| **byte != b'[').filter(|byte| !b"*?\\/".contains(byte)))
        };
        let required = ByteSet(readings.iter().fold(u128::MAX, |common, pattern| common & literals(pattern).0));
        Some(Self { text, readings, required, spares_directories: false })
    }

    pub(super) fn only_for_files(self) -> Self {
        Self { spares_directories: true, ..self }
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn spans_directories(&self) -> bool {
        self.text.trim_matches('/').contains('/') || self.text.contains("**")
    }

    /// Returns true if the rule spells out a path in a repository, such as `.git/hooks`.
    pub(super) fn names_repository(&self) -> bool {
        self.text.trim_start_matches('!').split('/').any(|name| name == ".git")
    }

    /// Returns true if the rule spells out a path below `directory`.
    pub(super) fn leads_through(&self, directory: &[u8]) -> bool {
        let mut patterns = self.text.trim_matches('/').split('/');
        let is_next = |name: &[u8]| {
            patterns.next().is_some_and(|it| it != "**" && gix_glob::wildmatch(it.into(), name.into(), Mode::empty()))
        };
        directory.split(|byte| *byte == b'/').all(is_next) && patterns.next().is_some()
    }

    pub(super) fn is_negation(&self) -> bool {
        self.readings[0].is_negative()
    }

    /// Returns false if no path of these bytes matches. This is far cheaper than `matches`.
    pub(super) const fn may_match(&self, bytes: ByteSet) -> bool {
        self.required.0 & !bytes.0 == 0
    }

    /// `path` is relative to the directory of the rule's level.
    pub(super) fn matches(&self, path: &[u8], is_directory: bool) -> bool {
        if is_directory && self.spares_directories {
            return false;
        }
        let name_at = memchr::memrchr(b'/', path).map(|slash| slash + 1);
        self.readings.iter().any(|pattern| {
            let mode = Mode::NO_MATCH_SLASH_LITERAL;
            pattern.matches_repo_relative_path(path.into(), name_at, Some(is_directory), Case::Sensitive, mode)
        })
    }
}

/// Returns true if `pattern`, which has no slash, matches a directory of that `name`.
pub(crate) fn matches_name(pattern: &str, name: &[u8]) -> bool {
    Rule::new(format!("/{pattern}").as_bytes()).is_some_and(|rule| rule.matches(name, true))
}

pub(super) fn parse(text: &[u8]) -> Vec<Rule> {
    let mut rules = Vec::new();
    for line in text.split(|byte| *byte == b'\n') {
        let line = line.trim_suffix(b"\r");
        let mut start = 0;
        // A lone CR ends a line, except in the two spellings of the rule for macOS's file "Icon\r".
        for end in memchr::memchr_iter(b'\r', line).filter(|at| line.get(at + 1).is_some_and(|next| *next != b']')) {
            rules.extend(Rule::new(&line[start..end]));
            start = end + 1;
        }
        let last = &line[start..];
        rules.extend(Rule::new(if start > 0 { last.trim_suffix(b"\r") } else { last }));
    }
    rules
}

pub(super) fn lines(text: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    text.split(|byte| matches!(byte, b'\n' | b'\r')).map(without_trailing_spaces)
}

/// Removes the spaces at the end that no backslash escapes.
fn without_trailing_spaces(line: &[u8]) -> &[u8] {
    let end = line.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1);
    let backslashes = line[..end].iter().rev().take_while(|byte| **byte == b'\\').count();
    &line[..line.len().min(end + backslashes % 2)]
}

/// Expands `*.{o,a}` to `*.o` and `*.a`, innermost braces first.
fn expand_braces(line: String) -> Vec<String> {
    let mut open = vec![line];
    let mut done = Vec::new();
    while let Some(line) = open.pop() {
        match first_group(&line) {
            Some(marks) if open.len() + done.len() < MAX_EXPANSIONS => {
                let head = &line[..marks[0]];
                let tail = &line[marks[marks.len() - 1] + 1..];
                let choices = marks.windows(2).take(MAX_EXPANSIONS).map(|pair| &line[pair[0] + 1..pair[1]]);
                open.extend(choices.map(|choice| format!("{head}{choice}{tail}")));
            }
            _ => done.push(line),
        }
    }
    done
}

/// Returns the offsets of the braces and commas of the first group that has a comma. Other braces are literal, as in git.
fn first_group(line: &str) -> Option<Vec<usize>> {
    let mut groups: Vec<Vec<usize>> = Vec::new();
    let mut bytes = line.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'{' => groups.push(vec![at]),
            b',' => {
                if let Some(marks) = groups.last_mut() {
                    marks.push(at);
                }
            }
            b'}' => {
                if let Some(mut marks) = groups.pop().filter(|marks| marks.len() > 1) {
                    marks.push(at);
                    return Some(marks);
                }
            }
            _ => {}
        }
    }
    None
}

/// Returns the text of a file. Fails if a rule is not UTF-8, because it would not match the name that the user sees.
pub(super) fn decode(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let text = netbelt_base::text::decode(bytes).map_err(|error| error.to_string())?;
    let unreadable = lines(&text).find(|line| !line.starts_with(b"#") && str::from_utf8(line).is_err());
    match unreadable.map(|rule| rule.escape_ascii().to_string()) {
        Some(rule) => Err(format!("the rule {rule} is not UTF-8")),
        None => Ok(text),
    }
}
