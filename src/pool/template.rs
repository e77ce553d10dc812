//! Builds the command of a job by filling in the placeholders of a template.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use super::parts::Part;
use super::quote::quote;
use super::script::{self, Context};

/// A command with placeholders for the job's values (`{}`, `{/}`, `{2}` and so on), job number (`{#}`) and worker number (`{%}`).
///
/// A job has several values if it is a batch of input lines, a line with columns, or a combination of several input sources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// A program and its arguments, run without a shell.
    Words(Vec<Vec<Piece>>),
    /// A shell script, split into pieces with their quoting contexts. The job's values are passed as the first positional parameters.
    Script(Vec<(Piece, Context)>),
    /// No template. Each job is itself a shell script.
    Jobs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(Vec<u8>),
    /// A placeholder for all values of the job, such as `{}` or `{/}`.
    Each(Part),
    /// A placeholder for one value, such as `{2}`. The stored index starts at 0.
    Nth(usize, Part),
    Number,
    Worker,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Places {
    /// The text in a command that is replaced by the job's input, `{}` by default.
    pub job: OsString,
    /// Highest N for which `{N}` is a placeholder. Higher numbers are left unchanged, because they may belong to a regex such as `a{3}`.
    pub numbered: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The command is empty, which is allowed only with a shell.
    #[error("no command")]
    NoCommand,
    /// A placeholder is inside single quotes, where the shell expands nothing.
    #[error("{{}} is in single quotes, where the shell does not replace it: remove the quotes, or use double quotes")]
    SingleQuotes,
    /// The job contains a NUL byte, which an argument cannot contain.
    #[error("the job contains a NUL byte, which is not possible in an argument (use -0 if the jobs end with NUL)")]
    Nul,
    /// A placeholder is inside a quoted here-document, where the shell expands nothing.
    #[error(
        "the shell does not replace {{}} in a here-document with a quoted delimiter: remove the quotes from the delimiter"
    )]
    QuotedDocument,
    /// A non-numeric value is used in an arithmetic expansion, where the shell could run it as code.
    #[error("the job is used in arithmetic, but it is not a whole number")]
    NotANumber,
}

impl Default for Places {
    fn default() -> Self {
        Self { job: "{}".into(), numbered: 0 }
    }
}

impl Template {
    /// Creates a template that runs without a shell. If `words` has no placeholder, the job is appended as the last argument. A word that
    /// contains `{}` is repeated for each value of the job.
    ///
    /// # Errors
    /// Fails if `words` is empty.
    pub fn words(words: &[OsString], places: &Places) -> Result<Self, Error> {
        if words.is_empty() {
            return Err(Error::NoCommand);
        }
        let mut words: Vec<_> = words.iter().map(|word| places.pieces(word.as_bytes())).collect();
        if words.iter().flatten().all(|piece| matches!(piece, Piece::Text(_))) {
            words.push(vec![Piece::Each(Part::Whole)]);
        }
        Ok(Self(Form::Words(words)))
    }

    /// Creates a template for `sh` by joining `words` with spaces. If `words` is empty, each job is itself a script.
    ///
    /// Values are passed as parameters and never inserted into the script's text: `{}` becomes `"${1}"`, or `${1}` where quotes would be
    /// wrong. A value therefore runs as code only if the script evaluates it, for example with `eval`.
    ///
    /// # Errors
    /// Fails if a placeholder is inside single quotes or a quoted here-document.
    pub fn script(words: &[OsString], places: &Places) -> Result<Self, Error> {
        if words.is_empty() {
            return Ok(Self(Form::Jobs));
        }
        let words: Vec<_> = words.iter().map(|word| word.as_bytes()).collect();
        let mut script = places.pieces(&words.join(&b' '));
        if script.iter().all(|piece| matches!(piece, Piece::Text(_))) {
            script.push(Piece::Text(b" ".to_vec()));
            script.push(Piece::Each(Part::Whole));
        }
        let text =
            script.iter().map(|piece| if let Piece::Text(text) = piece { text } else { &[script::PLACEHOLDER][..] });
        let mut contexts = script::contexts(&text.collect::<Vec<_>>().concat()).into_iter();
        let placed = |piece| {
            let context = if let Piece::Text(_) = piece { None } else { contexts.next() };
            match (&piece, context.unwrap_or(Context::Word)) {
                (Piece::Each(_) | Piece::Nth(..), Context::SingleQuotes) => Err(Error::SingleQuotes),
                (Piece::Each(_) | Piece::Nth(..), Context::QuotedDocument) => Err(Error::QuotedDocument),
                (_, context) => Ok((piece, context)),
            }
        };
        Ok(Self(Form::Script(script.into_iter().map(placed).collect::<Result<_, _>>()?)))
    }

    /// Returns true if the commands are `sh -c SCRIPT`.
    pub const fn is_script(&self) -> bool {
        !matches!(self.0, Form::Words(_))
    }

    /// Returns true if a job can determine which program runs. A program that runs its argument, such as `env`, is not detected.
    pub fn lets_job_choose_program(&self) -> bool {
        match &self.0 {
            Form::Words(words) => words[0].iter().any(|piece| !matches!(piece, Piece::Text(_))),
            Form::Script(pieces) => {
                let text = pieces
                    .iter()
                    .map(|(piece, _)| if let Piece::Text(text) = piece { text } else { &[script::PLACEHOLDER][..] });
                script::has_placeholder_as_program(&text.collect::<Vec<_>>().concat())
            }
            Form::Jobs => true,
        }
    }

    /// Returns a job's script in GNU parallel's log format, in which values replace the placeholders. Returns `None` without a shell.
    pub fn inlined(&self, job: &[Vec<u8>], number: u64) -> Option<String> {
        let text = |(piece, _): &(Piece, Context)| match piece {
            Piece::Text(text) => String::from_utf8_lossy(text).into_owned(),
            Piece::Each(part) => job.iter().map(|value| quote(part.of(value))).collect::<Vec<_>>().join(" "),
            Piece::Nth(nth, part) => job.get(*nth).map(|value| quote(part.of(value)).into()).unwrap_or_default(),
            Piece::Number => number.to_string(),
            Piece::Worker => "{%}".to_owned(),
        };
        match &self.0 {
            Form::Words(_) => None,
            Form::Script(pieces) => Some(pieces.iter().map(text).collect()),
            Form::Jobs => String::from_utf8(job.join(&b' ')).ok(),
        }
    }

    /// Returns the program and arguments for a job. Fails if the job contains a NUL byte, or if the script uses a non-numeric value in
    /// arithmetic.
    pub fn command(&self, job: &[Vec<u8>], number: u64, worker: usize) -> Result<Vec<OsString>, Error> {
        self.fill(job, number, worker.to_string().as_bytes())
    }

    /// Returns a job's command in a form that identifies the job across runs. `{%}` is not replaced, because the worker number varies.
    pub fn identity(&self, job: &[Vec<u8>], number: u64) -> Result<Vec<OsString>, Error> {
        self.fill(job, number, b"{%}")
    }

    fn fill(&self, job: &[Vec<u8>], number: u64, worker: &[u8]) -> Result<Vec<OsString>, Error> {
        if job.iter().any(|value| value.contains(&0)) {
            return Err(Error::Nul);
        }
        let filling = Substitution { job, number: number.to_string(), worker };
        Ok(match &self.0 {
            Form::Words(words) => words.iter().flat_map(|word| filling.words(word)).collect(),
            Form::Script(script) => filling.script(script)?,
            Form::Jobs => vec!["sh".into(), "-c".into(), OsString::from_vec(job.join(&b' '))],
        })
    }
}

/// The values that replace the placeholders of one command.
struct Substitution<'a> {
    job: &'a [Vec<u8>],
    number: String,
    worker: &'a [u8],
}

impl Substitution<'_> {
    /// Fills in the placeholders of `word`. Returns one argument per value of the job if `word` has a placeholder such as `{}`, and
    /// otherwise a single argument.
    fn words(&self, word: &[Piece]) -> Vec<OsString> {
        if word.iter().any(|piece| matches!(piece, Piece::Each(_))) {
            self.job.iter().map(|value| self.word(word, value)).collect()
        } else {
            vec![self.word(word, b"")]
        }
    }

    fn word(&self, word: &[Piece], each: &[u8]) -> OsString {
        let filled = word.iter().map(|piece| match piece {
            Piece::Text(text) => Cow::Borrowed(text.as_slice()),
            Piece::Each(part) => Cow::Borrowed(part.of(each)),
            Piece::Nth(nth, part) => Cow::Borrowed(self.job.get(*nth).map_or(&b""[..], |value| part.of(value))),
            Piece::Number => Cow::Borrowed(self.number.as_bytes()),
            Piece::Worker => Cow::Borrowed(self.worker),
        });
        OsString::from_vec(filled.collect::<Vec<_>>().concat())
    }

    /// Builds the `sh -c` command. Its parameters are the job's values, followed by the results of path placeholders such as `{/}`.
    fn script(&self, pieces: &[(Piece, Context)]) -> Result<Vec<OsString>, Error> {
        let mut parameters: Vec<_> = self.job.to_vec();
        let mut script = Vec::new();
        for (piece, context) in pieces {
            let (values, part) = match piece {
                Piece::Text(_) | Piece::Number | Piece::Worker => {
                    script.extend_from_slice(self.word(std::slice::from_ref(piece), b"").as_bytes());
                    continue;
                }
                Piece::Each(part) => (0..self.job.len(), part),
                Piece::Nth(nth, part) => (*nth..nth + 1, part),
            };
            let references = values.map(|nth| {
                let parameter = match self.job.get(nth) {
                    Some(_) if *part == Part::Whole => nth + 1,
                    value => {
                        parameters.push(value.map_or_else(Vec::new, |value| part.of(value).to_vec()));
                        parameters.len()
                    }
                };
                match context {
                    Context::Word => Ok(format!("\"${{{parameter}}}\"")),
                    Context::Arithmetic if !is_constant(&parameters[parameter - 1]) => Err(Error::NotANumber),
                    _ => Ok(format!("${{{parameter}}}")),
                }
            });
            script.extend_from_slice(references.collect::<Result<Vec<_>, _>>()?.join(" ").as_bytes());
        }
        let sh = ["sh".into(), "-c".into(), OsString::from_vec(script), "sh".into()];
        Ok(sh.into_iter().chain(parameters.into_iter().map(OsString::from_vec)).collect())
    }
}

/// Returns true if `value` contains only integers and arithmetic operators. Variable names are rejected, because bash would execute the
/// command in a value such as `a[$(command)]`.
fn is_constant(value: &[u8]) -> bool {
    let is_number = |term: &[u8]| match term {
        [b'0', b'x' | b'X', digits @ ..] => digits.iter().all(u8::is_ascii_hexdigit),
        digits => digits.iter().all(u8::is_ascii_digit),
    };
    value.iter().any(u8::is_ascii_digit) && value.split(|byte| b" \t+-*/%()".contains(byte)).all(is_number)
}

/// Replaces column names in placeholders with column numbers, such as `{name.}` with `{2.}`. In a script, `${name}` is left unchanged.
///
/// # Errors
/// Returns the unknown name if a placeholder refers to a column that is not in `names`.
pub fn number_columns(word: &OsStr, names: &[Vec<u8>], is_script: bool) -> Result<OsString, String> {
    let column = |inside: &[u8]| {
        let named = (1_usize..).zip(names).filter(|(_, name)| !name.is_empty());
        let parts = named.filter_map(|(number, name)| Some((number, inside.strip_prefix(&name[..])?)));
        let (number, part) =
            parts.filter(|(_, part)| Part::named(part).is_some()).min_by_key(|(_, part)| part.len())?;
        Some([number.to_string().as_bytes(), part].concat())
    };
    let mut numbered = Vec::new();
    for piece in word.as_bytes().split_inclusive(|byte| *byte == b'{') {
        let is_place = numbered.ends_with(b"{") && !(is_script && numbered.ends_with(b"${"));
        let (inside, rest) = piece.split_at(memchr::memchr(b'}', piece).filter(|_| is_place).unwrap_or(0));
        match column(inside) {
            Some(place) => numbered.extend(place.iter().chain(rest)),
            None if is_name(inside) => return Err(String::from_utf8_lossy(inside).into_owned()),
            None => numbered.extend(piece),
        }
    }
    Ok(OsString::from_vec(numbered))
}

/// Returns true if the text in braces looks like a column name, optionally with a suffix such as `.` or `/`.
fn is_name(inside: &[u8]) -> bool {
    let length = inside
        .iter()
        .take_while(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(byte) || !byte.is_ascii())
        .count();
    length > 0 && !inside[0].is_ascii_digit() && Part::named(&inside[length..]).is_some()
}

impl Places {
    /// Splits `text` into literal text and placeholders. Values are inserted only afterwards, so a `{}` inside a value is never expanded.
    fn pieces(&self, text: &[u8]) -> Vec<Piece> {
        let mut pieces = Vec::new();
        let mut plain = Vec::new();
        let mut rest = text;
        while let Some((first, after)) = rest.split_first() {
            match self.parse_placeholder(rest) {
                Some((length, piece)) => {
                    if !plain.is_empty() {
                        pieces.push(Piece::Text(std::mem::take(&mut plain)));
                    }
                    pieces.push(piece);
                    rest = &rest[length..];
                }
                None => {
                    plain.push(*first);
                    rest = after;
                }
            }
        }
        if !plain.is_empty() || pieces.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        pieces
    }

    /// Parses a placeholder at the start of `text`. Returns its length in bytes and the placeholder.
    fn parse_placeholder(&self, text: &[u8]) -> Option<(usize, Piece)> {
        if text.starts_with(self.job.as_bytes()) {
            return Some((self.job.len(), Piece::Each(Part::Whole)));
        }
        let inside = text.strip_prefix(b"{")?;
        let inside = &inside[..inside.iter().take(MAX_PLACEHOLDER_LENGTH).position(|byte| *byte == b'}')?];
        let (number, part) = inside.split_at(inside.iter().take_while(|byte| byte.is_ascii_digit()).count());
        let piece = match (number, part) {
            (b"", b"#") => Piece::Number,
            (b"", b"%") => Piece::Worker,
            (b"", b"") => return None,
            (b"", part) => Piece::Each(Part::named(part)?),
            (number, part) => {
                let number: usize = std::str::from_utf8(number).ok()?.parse().ok()?;
                let nth = number.checked_sub(1).filter(|nth| *nth < self.numbered)?;
                Piece::Nth(nth, Part::named(part)?)
            }
        };
        Some((inside.len() + 2, piece))
    }
}

/// Maximum length of the text between a placeholder's braces: a number and a suffix of two characters.
const MAX_PLACEHOLDER_LENGTH: usize = 22;

#[cfg(test)]
mod tests {
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;

    fn os(words: &[&str]) -> Vec<OsString> {
        words.iter().map(OsString::from).collect()
    }

    fn filled(words: &[&str], job: &str) -> Vec<OsString> {
        filled_with(words, 0, &[job])
    }

    fn filled_with(words: &[&str], numbered: usize, job: &[&str]) -> Vec<OsString> {
        let places = Places { numbered, ..Places::default() };
        Template::words(&os(words), &places).unwrap().command(&values(job), 7, 2).unwrap()
    }

    fn values(job: &[&str]) -> Vec<Vec<u8>> {
        job.iter().map(|value| value.as_bytes().to_vec()).collect()
    }

    #[test]
    fn template_inserts_job_into_command() {
        assert_eq!(filled(&["cp", "{}", "{}.bak"], "a b"), os(&["cp", "a b", "a b.bak"]));
        assert_eq!(filled(&["gzip", "-9"], "a b"), os(&["gzip", "-9", "a b"]));
        assert_eq!(filled(&["echo", "{#}/{%}"], "x"), os(&["echo", "7/2"]));
        assert_eq!(filled(&["{}"], "true"), os(&["true"]));
        assert_eq!(filled(&["echo", "{", "{{}}", ""], "x"), os(&["echo", "{", "{x}", ""]));
    }

    #[test]
    fn word_with_placeholder_is_repeated_for_each_value() {
        let two = |words: &[&str]| filled_with(words, 2, &["a.b", "c d"]);
        assert_eq!(two(&["cat"]), os(&["cat", "a.b", "c d"]));
        assert_eq!(two(&["cat", "--not={}", "x"]), os(&["cat", "--not=a.b", "--not=c d", "x"]));
        assert_eq!(two(&["mv", "{2}", "{1.}-{2}"]), os(&["mv", "c d", "a-c d"]));
        assert_eq!(two(&["grep", "[0-9]{3}", "{0}"]), os(&["grep", "[0-9]{3}", "{0}", "a.b", "c d"]));
        assert_eq!(filled_with(&["echo", "{}", "{2}."], 2, &["a"]), os(&["echo", "a", "."]));
        assert_eq!(filled_with(&["date"], 1, &[]), os(&["date"]));
    }

    #[test]
    fn template_supports_custom_placeholder() {
        let places = Places { job: ",,".into(), numbered: 0 };
        let command = Template::words(&os(&["find", ",,", "-exec", "wc", "{}", "{/}"]), &places).unwrap();
        let filled = command.command(&values(&["a/b"]), 1, 1).unwrap();
        assert_eq!(filled, os(&["find", "a/b", "-exec", "wc", "{}", "b"]));
    }

    #[test]
    fn placeholders_inside_values_are_not_expanded() {
        assert_eq!(filled(&["echo", "{}"], "{#}{}{%}"), os(&["echo", "{#}{}{%}"]));
    }

    #[test]
    fn template_rejects_invalid_command() {
        assert_eq!(Template::words(&[], &Places::default()), Err(Error::NoCommand));
        let echo = Template::words(&os(&["echo"]), &Places::default()).unwrap();
        assert_eq!(echo.command(&values(&["a", "a\0b"]), 1, 1), Err(Error::Nul));
    }

    #[test]
    fn job_identity_does_not_depend_on_worker_number() {
        let template = Template::words(&os(&["echo", "{%}", "{#}", "{}"]), &Places::default()).unwrap();
        assert_eq!(template.identity(&values(&["a"]), 3).unwrap(), os(&["echo", "{%}", "3", "a"]));
    }

    /// Returns the script that the template `text` produces for a job with one value.
    fn script(text: &str) -> Result<String, Error> {
        let command = script_with(text, &["j"])?;
        Ok(command[2].to_str().unwrap().to_owned())
    }

    fn script_with(text: &str, job: &[&str]) -> Result<Vec<OsString>, Error> {
        Template::script(&os(&[text]), &Places { numbered: job.len(), ..Places::default() })?.command(
            &values(job),
            7,
            2,
        )
    }

    #[test]
    fn script_receives_values_as_positional_parameters() {
        let command = script_with("cat {} > \"{2/.} {}\"; : {1}", &["a", "b/c.d"]).unwrap();
        let script = r#"cat "${1}" "${2}" > "${3} ${1} ${2}"; : "${1}""#;
        assert_eq!(command, os(&["sh", "-c", script, "sh", "a", "b/c.d", "c"]));
        assert_eq!(script_with("echo '{/}'", &["a"]), Err(Error::SingleQuotes));
    }

    #[test]
    fn script_parameter_is_quoted_only_where_needed() {
        for (text, becomes) in [
            ("gzip {}", r#"gzip "${1}""#),
            ("gzip", r#"gzip "${1}""#),
            ("gzip < {} > {}.gz", r#"gzip < "${1}" > "${1}".gz"#),
            (r#"echo "<{}>" {#}"#, r#"echo "<${1}>" 7"#),
            (r#"cd "$(dirname "{}")" && ls"#, r#"cd "$(dirname "${1}")" && ls"#),
            (r#"echo "$(wc {})" {}"#, r#"echo "$(wc "${1}")" "${1}""#),
            (r#"echo "`wc {}`""#, r#"echo "`wc "${1}"`""#),
            (r#"echo it\'s {}"#, r#"echo it\'s "${1}""#),
            ("echo 'a b' {}", r#"echo 'a b' "${1}""#),
            ("# it's {}\necho {}", "# it's \"${1}\"\necho \"${1}\""),
            ("echo a#'b' {}", r#"echo a#'b' "${1}""#),
        ] {
            assert_eq!(script(text).as_deref(), Ok(becomes), "{text}");
        }
        assert_eq!(script("echo '{}'"), Err(Error::SingleQuotes));
        assert_eq!(script("echo \"it's $(echo '{}')\""), Err(Error::SingleQuotes));
    }

    #[test]
    fn column_names_are_replaced_by_column_numbers() {
        let names = values(&["a", "", "a.", "full name"]);
        let numbered = |word: &str, is_script| number_columns(word.as_ref(), &names, is_script).unwrap();
        assert_eq!(number_columns("x/{A.}".as_ref(), &names, false), Err("A.".to_owned()));
        assert_eq!(
            numbered("{a}{a.}{a/.} {{full name}} {} { b } {a ${a}", false),
            "{1}{3}{1/.} {{4}} {} { b } {a ${1}"
        );
        assert_eq!(numbered("${a} {a}", true), "${a} {1}");
    }

    #[test]
    fn shell_arithmetic_rejects_non_numeric_values() {
        for good in ["7", " -7", "0x1f", "(1 + 2) * 3"] {
            assert_eq!(script_with("echo $(({} * 2))", &[good]).unwrap()[2], "echo $((${1} * 2))");
        }
        for bad in ["", "-", "x", "1.5", "PATH=0", "a[$(touch pwned)]", "0x1[0]"] {
            assert_eq!(script_with("echo $(({} * 2))", &[bad]), Err(Error::NotANumber), "{bad}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        #[test]
        fn shell_script_receives_arbitrary_bytes_unchanged(job in prop::collection::vec(1_u8..=255, 0..20)) {
            for text in ["printf '%s' {}", r#"printf '%s' "{}""#, r#"printf %s "$(printf %s "{}"; echo .)""#] {
                let command = Template::script(&os(&[text]), &Places::default()).unwrap().command(std::slice::from_ref(&job), 1, 1).unwrap();
                let output = Command::new(&command[0]).args(&command[1..]).output().unwrap();
                let mut got = output.stdout;
                if text.contains("echo .") {
                    prop_assert_eq!(got.pop(), Some(b'.'));
                }
                prop_assert_eq!(&got, &job);
            }
        }
    }
}
