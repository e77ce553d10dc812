//! Finds the shell quoting context of each placeholder in a script (POSIX.1-2024, Shell Command Language, 2.2, 2.6 and 2.7.4).
//!
//! A placeholder such as `{}` becomes a parameter such as `${1}`. With wrong quoting, the shell would split the value or add quotes to it.

use std::collections::VecDeque;

/// Marks the position of a placeholder. NUL is safe as a marker, because a script cannot contain it.
pub(super) const PLACEHOLDER: u8 = 0;

/// The quoting context of a placeholder, which determines how the shell expands a parameter at that position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Context {
    /// Unquoted. The parameter needs double quotes to prevent word splitting.
    Word,
    /// In double quotes or in a here-document. The parameter is not split, and must not be quoted again.
    Text,
    /// Inside `$((..))` or `((..))`. Quotes have no special meaning, and the shell evaluates the parameter as an arithmetic expression.
    Arithmetic,
    /// In single quotes, where parameters are not expanded.
    SingleQuotes,
    /// In a here-document with a quoted delimiter, where parameters are not expanded.
    QuotedDocument,
}

/// Returns the context of each placeholder in `script`.
pub(super) fn contexts(script: &[u8]) -> Vec<Context> {
    scan(script).found
}

/// Returns true if a placeholder is in the first word of one of the script's commands.
pub(super) fn has_placeholder_as_program(script: &[u8]) -> bool {
    scan(script).has_placeholder_as_program
}

fn scan(script: &[u8]) -> Scanner<'_> {
    let mut scanner = Scanner { rest: script, is_command: true, ..Scanner::default() };
    let mut before = b'\n';
    while !scanner.rest.is_empty() {
        scanner.step(before);
        before = script[script.len() - scanner.rest.len() - 1];
    }
    scanner
}

/// A shell construct whose end the scanner has not reached yet.
#[derive(Debug, PartialEq, Eq)]
enum Construct {
    DoubleQuotes,
    /// A subshell, or `$(`.
    Parenthesis,
    Backtick,
    /// One parenthesis of an arithmetic expansion.
    Arithmetic,
    /// A `case` statement, in which `)` ends a pattern.
    Case,
    Document(Document),
}

#[derive(Debug, PartialEq, Eq)]
struct Document {
    delimiter: Vec<u8>,
    is_quoted: bool,
    strips_tabs: bool,
}

#[derive(Default)]
struct Scanner<'a> {
    rest: &'a [u8],
    open: Vec<Construct>,
    /// Here-documents that begin after the current line.
    documents: VecDeque<Document>,
    /// True if the next word starts a command. `case` and `esac` are reserved words only in that position.
    is_command: bool,
    found: Vec<Context>,
    has_placeholder_as_program: bool,
}

const WORD_ENDS: &[u8] = b" \t\n;&|()<>";

impl Scanner<'_> {
    /// Advances the scanner by at least one byte. `before` is the previous byte.
    fn step(&mut self, before: u8) {
        if before == b'\n' && self.document_line() {
            return;
        }
        let context = match self.open.last() {
            Some(Construct::DoubleQuotes | Construct::Document(_)) => Context::Text,
            Some(Construct::Arithmetic) => Context::Arithmetic,
            Some(Construct::Parenthesis | Construct::Backtick | Construct::Case) | None => Context::Word,
        };
        match (self.rest, self.open.last()) {
            ([b'\\', next, ..], _) if *next != PLACEHOLDER => self.skip(2, context),
            ([b'$', b'(', b'(', ..], _) => {
                self.open.push(Construct::Arithmetic);
                self.begin(3, Construct::Arithmetic);
            }
            ([b'$', b'(', ..], _) => self.begin(2, Construct::Parenthesis),
            ([b'`', ..], Some(Construct::Backtick))
            | ([b'"', ..], Some(Construct::DoubleQuotes))
            | ([b')', ..], Some(Construct::Parenthesis | Construct::Arithmetic)) => self.end(),
            ([b'`', ..], _) => self.begin(1, Construct::Backtick),
            ([b'(', ..], Some(Construct::Arithmetic)) => self.begin(1, Construct::Arithmetic),
            _ if context == Context::Word => self.code(WORD_ENDS.contains(&before) || before == b'`'),
            _ => self.skip(1, context),
        }
    }

    /// Reads a token outside quotes.
    fn code(&mut self, begins_word: bool) {
        if begins_word && self.is_command {
            // The search ends at `=` and `#`, because an assignment or a comment names no program.
            let name = &self.rest[..until(self.rest, b" \t\n;&|()<>=#")];
            self.has_placeholder_as_program |= name.contains(&PLACEHOLDER);
        }
        match self.rest {
            [b'"', ..] => self.begin(1, Construct::DoubleQuotes),
            [b'(', b'(', rest @ ..] if is_arithmetic(rest) => {
                self.open.push(Construct::Arithmetic);
                self.begin(2, Construct::Arithmetic);
            }
            [b'(', ..] => self.begin(1, Construct::Parenthesis),
            [b'\'', rest @ ..] => {
                self.is_command = false;
                self.skip(until(rest, b"'") + 2, Context::SingleQuotes);
            }
            [b'#', ..] if begins_word => self.skip(until(self.rest, b"\n"), Context::Word),
            [b'<', b'<', b'<', ..] => self.skip(3, Context::Word),
            [b'<', b'<', ..] => self.queue_document(),
            [b' ' | b'\t', ..] => self.skip(1, Context::Word),
            [end @ (b'\n' | b';' | b'&' | b'|' | b')'), ..] => {
                self.is_command = true;
                self.open.extend(if *end == b'\n' {
                    self.documents.pop_front().map(Construct::Document)
                } else {
                    None
                });
                self.skip(1, Context::Word);
            }
            _ => self.word(begins_word),
        }
    }

    /// Reads a reserved word, or one byte of another word.
    fn word(&mut self, begins_word: bool) {
        let word = if begins_word && self.is_command { &self.rest[..until(self.rest, b" \t\n;&|()<>`")] } else { b"" };
        self.is_command =
            matches!(word, b"if" | b"then" | b"elif" | b"else" | b"while" | b"until" | b"do" | b"{" | b"!");
        match word {
            b"case" => self.open.push(Construct::Case),
            b"esac" => drop(self.open.pop_if(|open| *open == Construct::Case)),
            _ => {}
        }
        self.skip(if self.is_command { word.len() } else { 1 }, Context::Word);
    }

    /// Reads `<<` and its delimiter, and queues the here-document.
    fn queue_document(&mut self) {
        let strips_tabs = self.rest.starts_with(b"<<-");
        let operator = 2 + usize::from(strips_tabs);
        let start = operator + self.rest[operator..].iter().take_while(|byte| b" \t".contains(byte)).count();
        let (mut end, mut quote, mut delimiter) = (start, None, Vec::new());
        for &byte in &self.rest[start..] {
            match (byte, quote) {
                (_, Some(open)) if byte == open => quote = None,
                (b'\'' | b'"', None) => quote = Some(byte),
                (b'\\', None) => {}
                (_, None) if WORD_ENDS.contains(&byte) => break,
                _ => delimiter.push(byte),
            }
            end += 1;
        }
        self.documents.push_back(Document { is_quoted: delimiter.len() < end - start, delimiter, strips_tabs });
        self.skip(end, Context::QuotedDocument);
    }

    /// Consumes the current line if it ends a here-document or is inside a quoted here-document. Returns false for other lines.
    fn document_line(&mut self) -> bool {
        let Some(Construct::Document(document)) = self.open.last() else { return false };
        let line = &self.rest[..until(self.rest, b"\n")];
        let tabs = line.iter().take_while(|byte| document.strips_tabs && **byte == b'\t').count();
        if line[tabs..] == document.delimiter {
            self.open.pop();
            self.open.extend(self.documents.pop_front().map(Construct::Document));
            self.is_command = true;
        } else if !document.is_quoted {
            return false;
        }
        self.skip(line.len() + 1, Context::QuotedDocument);
        true
    }

    fn begin(&mut self, length: usize, open: Construct) {
        self.is_command = matches!(open, Construct::Parenthesis | Construct::Backtick);
        self.open.push(open);
        self.rest = &self.rest[length..];
    }

    fn end(&mut self) {
        // Inside `case`, `)` can end a pattern. The next word then starts a command.
        self.is_command = self.open.pop() == Some(Construct::Parenthesis) && self.open.last() == Some(&Construct::Case);
        self.rest = &self.rest[1..];
    }

    /// Skips up to `length` bytes, and records `context` for each placeholder in them.
    fn skip(&mut self, length: usize, context: Context) {
        let (skipped, rest) = self.rest.split_at(length.min(self.rest.len()));
        self.found.extend(skipped.iter().filter(|byte| **byte == PLACEHOLDER).map(|_| context));
        self.rest = rest;
    }
}

/// Returns true if the text after `((` is an arithmetic command of bash, and not two subshells. Such a command ends with `))`.
fn is_arithmetic(text: &[u8]) -> bool {
    const LONGEST: usize = 4096;
    let mut depth = 0;
    let end = text.iter().take(LONGEST).position(|byte| {
        depth += i32::from(*byte == b'(') - i32::from(*byte == b')');
        depth < 0
    });
    end.is_some_and(|end| text[end..].starts_with(b"))"))
}

/// Returns the length of the longest prefix of `text` that contains no byte from `ends`.
fn until(text: &[u8], ends: &[u8]) -> usize {
    text.iter().take_while(|byte| !ends.contains(byte)).count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Context::*;
    use super::*;

    #[test]
    fn scanner_finds_quoting_context_of_each_placeholder() {
        for (script, wanted) in [
            ("echo $(( (@ + 1) << 2 )) @ \"$((@)) @\"", &[Arithmetic, Word, Arithmetic, Text][..]),
            ("(( x = (@) << 2 ))\necho @; ((echo @) | cat)", &[Arithmetic, Word, Word]),
            ("echo $(( $(wc -l < @) * @ ))", &[Word, Arithmetic]),
            ("echo \"$(case @ in a) echo @;; (b) case x in y) : @; esac;; esac) @\"", &[Word, Word, Word, Text]),
            ("echo \"$(echo case) @ $(if :; then case a in a) : @\nesac; fi) @\"", &[Text, Word, Text]),
            ("cat <<END > @\nit's \"@\" $(echo @)\n END\n@\nEND\necho @", &[Word, Text, Word, Text, Word]),
            ("cat <<-A << 'B C'\n\t@\n\tA\n@\nB C\necho @", &[Text, QuotedDocument, Word]),
            ("cat <<\\A\nit's\nA\ncat <<< @\necho @ '@'", &[Word, Word, SingleQuotes]),
        ] {
            assert_eq!(contexts(script.replace('@', "\0").as_bytes()), wanted, "{script}");
        }
    }

    proptest! {
        #[test]
        fn scanner_finds_all_placeholders_in_random_script(script in "(\0|case |esac|<<|\\$\\(|[-\n\t a;#()`'\"\\\\]){0,30}") {
            prop_assert_eq!(contexts(script.as_bytes()).len(), script.matches('\0').count());
        }
    }
}
