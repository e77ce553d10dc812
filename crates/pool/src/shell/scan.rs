//! Splits a shell script into simple commands, and finds the quoting context of each placeholder (POSIX.1-2024, Shell Command Language,
//! 2.2, 2.6 and 2.7.4). Accepts any bytes, and leaves syntax errors to the shell.

use std::mem;
use std::ops::Range;

/// Marks the position of a placeholder. NUL is safe as a marker, because a script cannot contain it.
pub const PLACEHOLDER: u8 = 0;
/// Stands for a parameter or a command substitution in the text of a word.
pub(super) const EXPANSION: u8 = 1;
/// Maximum nesting of quotes and substitutions, which bounds the recursion.
const MAX_DEPTH: usize = 64;
const WORD_ENDS: &[u8] = b" \t\n;&|()<>";

/// The quoting context of a placeholder, which determines how the shell expands a parameter at that position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// Unquoted. The parameter needs double quotes to prevent word splitting.
    Word,
    Comment,
    DoubleQuotes,
    /// In a here-document with an unquoted delimiter.
    Document,
    /// In `$((..))`, `((..))` or a subscript, where the shell evaluates the parameter.
    Arithmetic,
    SingleQuotes,
    /// In a here-document with a quoted delimiter, or in the delimiter.
    QuotedDocument,
    /// Directly after `\` or `$`, which would combine with the parameter.
    Escaped,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) context: Context,
    /// True in backticks, in `$'..'` and in `${..}`, where quoting differs between shells.
    pub(super) has_odd_quoting: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Word {
    /// The word without its quotes. It can contain [`PLACEHOLDER`] and [`EXPANSION`].
    pub(super) text: Vec<u8>,
    /// For each placeholder in `text`, its index in [`Script::places`].
    pub(super) direct: Vec<usize>,
    /// All placeholders of the word, including those in substitutions.
    pub(super) places: Range<usize>,
    /// The word's range of [`Script::variables`].
    pub(super) variables: Range<usize>,
    /// True for `<(..)` and `>(..)`.
    pub(super) is_process: bool,
}

#[derive(Debug, Default)]
pub(super) struct Command {
    pub(super) assignments: Vec<Word>,
    pub(super) words: Vec<Word>,
    /// Here-documents and here-strings.
    pub(super) inputs: Vec<Word>,
    /// The files after `<`.
    pub(super) sources: Vec<Word>,
    /// The files after `>` and `>>`.
    pub(super) targets: Vec<Word>,
    /// The commands of a pipeline have the same number.
    pub(super) pipeline: usize,
    /// True at the start and the end of a compound command, whose streams belong to the commands inside.
    pub(super) is_compound: bool,
}

#[derive(Debug, Default)]
pub(super) struct Script {
    pub(super) places: Vec<Place>,
    pub(super) commands: Vec<Command>,
    /// Names of the parameters that the script expands.
    pub(super) variables: Vec<Vec<u8>>,
    /// Names of the functions that the script defines.
    pub(super) functions: Vec<Vec<u8>>,
    /// Names of the syntax that only bash may have.
    pub(super) bashisms: Vec<&'static str>,
    /// The placeholders in a pattern of `${..}` in a here-document, where dash ignores quotes.
    pub(super) unquotable: Vec<usize>,
    /// True if the scanner stopped at [`MAX_DEPTH`], so that the other fields are incomplete.
    pub(super) is_too_deep: bool,
}

pub(super) fn scan(text: &[u8]) -> Script {
    let mut script = Script::default();
    Scanner { rest: text, script: &mut script, documents: Vec::new(), depth: 0, has_odd_quoting: false }.list(false);
    script
}

/// A here-document that begins after the current line.
struct Document {
    command: usize,
    delimiter: Vec<u8>,
    is_quoted: bool,
    strips_tabs: bool,
}

struct Scanner<'a> {
    rest: &'a [u8],
    script: &'a mut Script,
    documents: Vec<Document>,
    depth: usize,
    has_odd_quoting: bool,
}

/// Position in a list of commands.
#[derive(Default)]
struct List {
    command: usize,
    /// Number of open `case` statements.
    cases: usize,
    is_pattern: bool,
    /// True between `[[` and `]]`, where operators do not end the command.
    is_test: bool,
}

impl<'a> Scanner<'a> {
    /// Reads commands up to the end of the text, or up to the closing parenthesis.
    fn list(&mut self, is_in_parentheses: bool) {
        let mut list = List { command: self.begin_command(None), ..List::default() };
        loop {
            let command = &self.script.commands[list.command];
            let pipeline = command.pipeline;
            let is_empty = command.words.is_empty();
            let is_unused = is_empty && command.assignments.is_empty() && !command.is_compound;
            match self.rest {
                [] => return,
                [b' ' | b'\t', ..] => self.skip(1),
                [b'\\', b'\n', ..] => self.skip(2),
                [b'#', ..] => self.literal(until(self.rest, b"\n"), Context::Comment, &mut Word::default()),
                [b'\n', ..] => {
                    self.skip(1);
                    let has_documents = self.documents.iter().any(|document| document.command == list.command);
                    self.read_documents();
                    if !list.is_test && (!is_unused || has_documents) {
                        list.command = self.begin_command(None);
                    }
                }
                [b'&' | b'|' | b'(' | b')' | b'<' | b'>', ..] if list.is_test => self.skip(1),
                [b'(' | b'|', ..] if list.is_pattern => self.skip(1),
                [b')', ..] => {
                    self.skip(1);
                    if !mem::take(&mut list.is_pattern) && is_in_parentheses {
                        return;
                    }
                    list.command = self.begin_command(None);
                }
                [b'(', b'(', rest @ ..] if is_arithmetic(rest) => {
                    self.script.bashisms.push("((..))");
                    self.skip(1);
                    self.arithmetic(b'(', b')');
                    self.skip(1);
                    self.script.commands[list.command].words.clear();
                }
                [b'(', rest @ ..] if rest.trim_ascii_start().starts_with(b")") => {
                    self.skip(until(self.rest, b")") + 1);
                    let name = self.script.commands[list.command].words.pop();
                    self.script.functions.extend(name.map(|name| name.text));
                }
                [b'(', ..] => {
                    self.skip(1);
                    self.script.commands[list.command].is_compound = true;
                    self.nested(|scanner| scanner.list(true));
                }
                [b'&', b'>', ..] => {
                    self.script.bashisms.push("&>");
                    self.skip(1);
                }
                [b';', b';', b'&', ..] | [b';', b';' | b'&', ..] => {
                    self.skip(2);
                    list.is_pattern = list.cases > 0;
                    list.command = self.begin_command(None);
                }
                [b'&', b'&', ..] | [b'|', b'|', ..] | [b';' | b'&', ..] => {
                    self.skip(if self.rest.get(1) == self.rest.first() { 2 } else { 1 });
                    list.command = self.begin_command(None);
                }
                [b'|', rest @ ..] => {
                    let has_stderr = rest.starts_with(b"&");
                    self.script.bashisms.extend(has_stderr.then_some("|&"));
                    self.skip(1 + usize::from(has_stderr));
                    list.command = self.begin_command(Some(pipeline));
                }
                [b'<' | b'>', rest @ ..] if !rest.starts_with(b"(") => self.redirection(list.command),
                _ => self.command_word(&mut list),
            }
        }
    }

    /// Adds an empty command to the given pipeline or to a new one, and returns its index.
    fn begin_command(&mut self, pipeline: Option<usize>) -> usize {
        let index = self.script.commands.len();
        self.script.commands.push(Command { pipeline: pipeline.unwrap_or(index), ..Command::default() });
        index
    }

    /// Reads a reserved word, a pattern, an assignment or an argument.
    fn command_word(&mut self, list: &mut List) {
        let before = self.rest;
        let word = self.word();
        let source = &before[..before.len() - self.rest.len()];
        let command = &mut self.script.commands[list.command];
        let first = command.words.first().map(|first| &first.text[..]);
        match (first, source) {
            (None, b"esac") if list.cases > 0 => {
                list.cases -= 1;
                list.is_pattern = false;
                command.is_compound = true;
            }
            _ if list.is_pattern => {}
            _ if source.iter().all(u8::is_ascii_digit) && matches!(self.rest, [b'<' | b'>', ..]) => {}
            (None, b"{" | b"}" | b"if" | b"fi" | b"while" | b"until" | b"done") => command.is_compound = true,
            (None, b"!" | b"then" | b"elif" | b"else" | b"do") => {}
            (Some(b"for"), b"do") if command.words.len() == 2 => list.command = self.begin_command(None),
            (Some(b"function"), _) => {
                command.words.clear();
                self.script.functions.push(word.text);
                self.script.bashisms.push("function NAME");
            }
            (Some(b"case"), b"in") if command.words.len() == 2 => {
                list.cases += 1;
                list.is_pattern = true;
                command.is_compound = true;
                list.command = self.begin_command(None);
            }
            (None, _) if is_assignment(source) => command.assignments.push(word),
            _ => {
                list.is_test = if list.is_test { source != b"]]" } else { first.is_none() && source == b"[[" };
                command.is_compound |= first.is_none() && source == b"for";
                command.words.push(word);
                self.script.bashisms.extend(has_brace_list(source).then_some("{a,b} or {1..3}"));
            }
        }
    }

    fn redirection(&mut self, command: usize) {
        let operators = [&b"<<<"[..], b"<<-", b"<<", b"<&", b"<>", b">>", b">&", b">|", b"<"];
        let operator = operators.into_iter().find(|operator| self.rest.starts_with(operator)).unwrap_or(b">");
        self.skip(operator.len());
        self.skip(self.rest.iter().take_while(|byte| b" \t".contains(byte)).count());
        let before = self.rest;
        let word = self.word();
        match operator {
            b"<<<" => {
                self.script.bashisms.push("<<<");
                self.script.commands[command].inputs.push(word);
            }
            b"<<" | b"<<-" => {
                for place in &mut self.script.places[word.places] {
                    place.context = Context::QuotedDocument;
                }
                let source = &before[..before.len() - self.rest.len()];
                let is_quoted = source.iter().any(|byte| b"'\"\\".contains(byte));
                let delimiter = if is_quoted { word.text } else { source.to_vec() };
                self.documents.push(Document { command, delimiter, is_quoted, strips_tabs: operator == b"<<-" });
            }
            b">&" if !word.text.iter().all(|byte| matches!(*byte, b'0'..=b'9' | b'-' | EXPANSION | PLACEHOLDER)) => {
                self.script.bashisms.push(">& FILE");
            }
            b"<" => self.script.commands[command].sources.push(word),
            b">" | b">>" | b">|" => self.script.commands[command].targets.push(word),
            _ => {}
        }
    }

    fn read_documents(&mut self) {
        for document in mem::take(&mut self.documents) {
            let mut body = Vec::new();
            let mut is_continued = false;
            while !self.rest.is_empty() {
                let line = self.take(until(self.rest, b"\n") + 1);
                let line = &line[line.iter().take_while(|byte| document.strips_tabs && **byte == b'\t').count()..];
                let text = line.trim_suffix(b"\n");
                if text == document.delimiter && !is_continued {
                    self.inside(text, |inner| inner.literal(text.len(), Context::QuotedDocument, &mut Word::default()));
                    break;
                }
                is_continued =
                    !document.is_quoted && text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1;
                body.extend_from_slice(line);
            }
            let mut word = self.begin_word();
            self.inside(&body, |inner| match document.is_quoted {
                true => inner.literal(body.len(), Context::QuotedDocument, &mut word),
                false => inner.text(Context::Document, &mut word),
            });
            let word = self.end_word(word);
            self.script.commands[document.command].inputs.push(word);
        }
    }

    fn word(&mut self) -> Word {
        let mut word = self.begin_word();
        loop {
            match self.rest {
                [b'<' | b'>', b'(', ..] => {
                    self.script.bashisms.push("<(..)");
                    self.skip(2);
                    word.is_process = true;
                    word.text.push(EXPANSION);
                    self.nested(|scanner| scanner.list(true));
                }
                [b'(', ..] if word.text.ends_with(b"=") => {
                    self.script.bashisms.push("an array");
                    self.skip(1);
                    self.nested(|scanner| scanner.unquoted(b")", &mut word));
                    self.skip(1);
                }
                [b'[', rest @ ..] if is_name(&word.text) && rest[until(rest, b"] \t\n")..].starts_with(b"]=") => {
                    self.arithmetic(b'[', b']');
                }
                [first, ..] if !WORD_ENDS.contains(first) => self.unquoted_piece(&mut word),
                _ => return self.end_word(word),
            }
        }
    }

    fn begin_word(&self) -> Word {
        let places = self.script.places.len();
        let variables = self.script.variables.len();
        Word { places: places..places, variables: variables..variables, ..Word::default() }
    }

    fn end_word(&self, mut word: Word) -> Word {
        word.places.end = self.script.places.len();
        word.variables.end = self.script.variables.len();
        word
    }

    /// Reads text outside quotes, up to one of `ends`.
    fn unquoted(&mut self, ends: &[u8], word: &mut Word) {
        while self.rest.first().is_some_and(|first| !ends.contains(first)) {
            self.unquoted_piece(word);
        }
    }

    fn unquoted_piece(&mut self, word: &mut Word) {
        match self.rest {
            [b'\'', rest @ ..] => {
                self.skip(1);
                self.literal(until(rest, b"'"), Context::SingleQuotes, word);
                self.skip(1);
            }
            [b'$', b'\'', rest @ ..] => {
                let mut is_escaped = false;
                let inside = rest.iter().take_while(|byte| {
                    let was_escaped = is_escaped;
                    is_escaped = !was_escaped && **byte == b'\\';
                    was_escaped || **byte != b'\''
                });
                let length = inside.count();
                self.script.bashisms.push("$'..'");
                self.skip(2);
                self.oddly_quoted(|scanner| scanner.literal(length, Context::SingleQuotes, word));
                self.skip(1);
            }
            [b'"', ..] => self.double_quotes(word),
            _ => self.piece(Context::Word, word),
        }
    }

    fn double_quotes(&mut self, word: &mut Word) {
        self.skip(1);
        self.text(Context::DoubleQuotes, word);
        self.skip(1);
    }

    /// Reads the inside of double quotes or of a here-document.
    fn text(&mut self, context: Context, word: &mut Word) {
        while self.rest.first().is_some_and(|first| *first != b'"' || context == Context::Document) {
            self.piece(context, word);
        }
    }

    /// Reads an escape, an expansion or one byte.
    fn piece(&mut self, context: Context, word: &mut Word) {
        match self.rest {
            [b'\\' | b'$', PLACEHOLDER, ..] => self.literal(2, Context::Escaped, word),
            [b'\\', b'\n', ..] => self.skip(2),
            [b'\\', next, ..] if is_escapable(*next, context) => {
                self.skip(1);
                self.literal(1, context, word);
            }
            [b'`', ..] => {
                word.text.push(EXPANSION);
                self.backticks(context);
            }
            [b'$', next, ..] if next.is_ascii_alphanumeric() || b"_({@*#?-$!".contains(next) => {
                word.text.push(EXPANSION);
                self.skip(1);
                self.nested(|scanner| scanner.expansion(context));
            }
            [b'$', b'[', ..] => {
                self.literal(1, context, word);
                self.arithmetic(b'[', b']');
            }
            _ => self.literal(1, context, word),
        }
    }

    /// Reads what follows a `$`.
    fn expansion(&mut self, context: Context) {
        match self.rest {
            [b'(', b'(', rest @ ..] if is_arithmetic(rest) => self.arithmetic(b'(', b')'),
            [b'(', ..] => {
                self.skip(1);
                let outer = mem::take(&mut self.documents);
                self.list(true);
                self.documents.splice(..0, outer);
            }
            [b'{', ..] => self.oddly_quoted(|scanner| scanner.parameter(context)),
            _ => self.variable(),
        }
    }

    fn variable(&mut self) {
        let length = match self.rest {
            [b'@' | b'*' | b'#' | b'?' | b'-' | b'$' | b'!' | b'0'..=b'9', ..] => 1,
            name => name.iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_').count(),
        };
        let name = self.take(length);
        self.script.variables.push(name.to_vec());
    }

    /// Reads `{name}` with its subscript and operator.
    fn parameter(&mut self, context: Context) {
        self.skip(if matches!(self.rest, [_, b'#' | b'!', next, ..] if *next != b'}') { 2 } else { 1 });
        self.variable();
        if self.rest.starts_with(b"[") {
            self.script.bashisms.push("an array");
            self.arithmetic(b'[', b']');
        }
        let is_substring = matches!(self.rest, [b':', next, ..] if !b"-=?+".contains(next));
        let is_substitution = matches!(self.rest, [b'/' | b'^' | b',', ..]);
        self.script.bashisms.extend((is_substring || is_substitution).then_some("${NAME/..} or ${NAME:N}"));
        // The quotes around an expansion do not quote its pattern.
        let is_pattern = is_substitution || matches!(self.rest, [b'#' | b'%', ..]);
        let ignored = &mut Word::default();
        while let [first, ..] = self.rest {
            match first {
                b'}' => return self.skip(1),
                _ if is_substring => self.piece(Context::Arithmetic, ignored),
                _ if (is_pattern && context != Context::Arithmetic) || context == Context::Word => {
                    let start = self.script.places.len();
                    self.unquoted_piece(ignored);
                    if context == Context::Document {
                        self.script.unquotable.extend(start..self.script.places.len());
                    }
                }
                b'"' if context != Context::Arithmetic => self.double_quotes(ignored),
                _ => self.piece(context, ignored),
            }
        }
    }

    /// Reads from an opening bracket to its partner.
    fn arithmetic(&mut self, open: u8, close: u8) {
        let mut depth = 0;
        while let [first, ..] = self.rest {
            depth += i32::from(*first == open) - i32::from(*first == close);
            self.nested(|scanner| scanner.piece(Context::Arithmetic, &mut Word::default()));
            if depth <= 0 {
                return;
            }
        }
    }

    fn backticks(&mut self, context: Context) {
        self.skip(1);
        let mut inside = Vec::new();
        loop {
            match self.rest {
                [] | [b'`', ..] => break,
                [b'\\', next, ..] if b"$`\\".contains(next) || (*next == b'"' && context == Context::DoubleQuotes) => {
                    self.skip(1);
                }
                _ => {}
            }
            inside.extend(self.take(1));
        }
        self.skip(1);
        self.oddly_quoted(|scanner| scanner.inside(&inside, |inner| inner.list(false)));
    }

    /// Adds up to `length` bytes to `word`, and records `context` for each placeholder in them.
    fn literal(&mut self, length: usize, context: Context, word: &mut Word) {
        for &byte in self.take(length) {
            if byte == PLACEHOLDER {
                word.direct.push(self.script.places.len());
                self.script.places.push(Place { context, has_odd_quoting: self.has_odd_quoting });
            }
            word.text.push(byte);
        }
    }

    /// Scans `text`, which the shell extracts from the script before it parses it.
    fn inside(&mut self, text: &[u8], read: impl FnOnce(&mut Scanner<'_>)) {
        let Self { depth, has_odd_quoting, .. } = *self;
        Scanner { rest: text, script: self.script, documents: Vec::new(), depth, has_odd_quoting }.nested(read);
    }

    fn nested(&mut self, read: impl FnOnce(&mut Self)) {
        if self.depth == MAX_DEPTH {
            self.script.is_too_deep = true;
            self.rest = b"";
            return;
        }
        self.depth += 1;
        read(self);
        self.depth -= 1;
    }

    fn oddly_quoted(&mut self, read: impl FnOnce(&mut Self)) {
        let before = mem::replace(&mut self.has_odd_quoting, true);
        read(self);
        self.has_odd_quoting = before;
    }

    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn skip(&mut self, length: usize) {
        self.take(length);
    }
}

/// Returns true if a backslash quotes `byte` in this context.
fn is_escapable(byte: u8, context: Context) -> bool {
    context == Context::Word || b"$`\\".contains(&byte) || (byte == b'"' && context == Context::DoubleQuotes)
}

pub(super) fn is_name(text: &[u8]) -> bool {
    text.first().is_some_and(|first| !first.is_ascii_digit())
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
}

pub(super) fn is_assignment(word: &[u8]) -> bool {
    word.contains(&b'=') && is_name(&word[..until(word, b"=+[")])
}

/// Returns true if the source of a word has `{a,b}` or `{1..3}` before its first quote or expansion.
pub(super) fn has_brace_list(source: &[u8]) -> bool {
    let unquoted = &source[..until(source, b"'\"\\$`")];
    unquoted.split(|byte| *byte == b'{').skip(1).any(|rest| {
        let inside = &rest[..until(rest, b"}")];
        inside.len() < rest.len() && (inside.contains(&b',') || inside.windows(2).any(|pair| pair == b".."))
    })
}

/// Returns true if the text after `((` is arithmetic, and not two subshells. Arithmetic ends with `))`.
fn is_arithmetic(text: &[u8]) -> bool {
    const LONGEST: usize = 4096;
    let mut depth = 0;
    let end = text.iter().take(LONGEST).position(|byte| {
        depth += i32::from(*byte == b'(') - i32::from(*byte == b')');
        depth < 0
    });
    end.is_none_or(|end| text[end..].starts_with(b"))"))
}

/// Returns the length of the longest prefix of `text` that contains no byte from `ends`.
pub(super) fn until(text: &[u8], ends: &[u8]) -> usize {
    text.iter().take_while(|byte| !ends.contains(byte)).count()
}

#[cfg(test)]
mod tests {
    use super::Context::*;
    use super::*;

    #[test]
    fn scanner_finds_quoting_context_of_each_placeholder() {
        for (script, wanted) in [
            ("echo $(( (@ + 1) << 2 )) @ \"$((@)) @\"", &[Arithmetic, Word, Arithmetic, DoubleQuotes][..]),
            ("(( x = (@) << 2 ))\necho @; ((echo @) | cat)", &[Arithmetic, Word, Word]),
            ("echo $(( $(wc -l < @) * @ ))", &[Word, Arithmetic]),
            (
                "echo \"$(case @ in a) echo @;; (b) case x in y) : @; esac;; esac) @\"",
                &[Word, Word, Word, DoubleQuotes],
            ),
            ("echo \"$(echo case) @ $(if :; then case a in a) : @\nesac; fi) @\"", &[DoubleQuotes, Word, DoubleQuotes]),
            ("cat <<END > @\nit's \"@\" $(echo @)\n END\n@\nEND\necho @", &[Word, Document, Word, Document, Word]),
            ("cat <<-A << 'B C'\n\t@\n\tA\n@\nB C\necho @", &[Document, QuotedDocument, Word]),
            ("cat <<\\A\nit's\nA\ncat <<< @\necho @ '@' # @", &[Word, Word, SingleQuotes, Comment]),
            (
                r#"echo "${x#@}" "${x:-@}" "${x:-"@"}" ${x:@} ${a[@]}"#,
                &[Word, DoubleQuotes, DoubleQuotes, Arithmetic, Arithmetic],
            ),
            (
                r#"echo "`echo \"@\" @`" \@ "$@" $'\'@' \\@"#,
                &[DoubleQuotes, Word, Escaped, Escaped, SingleQuotes, Word],
            ),
        ] {
            let places = scan(script.replace('@', "\0").as_bytes()).places;
            assert_eq!(places.iter().map(|place| place.context).collect::<Vec<_>>(), wanted, "{script}");
        }
    }

    #[test]
    fn deep_nesting_is_reported_without_overflow() {
        for open in ["$(", "\"${x:-", "( ", "$((", "a=(", "$[", "<("] {
            assert!(scan(open.repeat(20_000).as_bytes()).is_too_deep || open == "a=(", "{open}");
        }
    }
}
