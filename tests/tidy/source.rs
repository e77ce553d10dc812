//! A minimal Rust parser for the tidy checks. It handles tokens, `#[cfg(test)]`, `mod`, `use` and paths.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// An identifier, punctuation mark or literal, with its line number. A string literal includes its quotes.
#[derive(Clone, Debug)]
pub(crate) struct Token {
    pub(crate) text: String,
    pub(crate) line: usize,
}

/// A source file with its module path and its tokens. Comments are omitted.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) path: PathBuf,
    pub(crate) module: Vec<String>,
    pub(crate) tokens: Vec<Token>,
}

/// A path that occurs in a file. Paths within the crate are made absolute.
#[derive(Debug)]
pub(crate) struct PathRef {
    pub(crate) line: usize,
    /// Segments of the path. The first segment is `crate` or the name of another crate.
    pub(crate) path: Vec<String>,
    /// The local name, if the path comes from a `use`.
    pub(crate) alias: Option<String>,
    /// True if the path is in a `pub use`. A file may re-export an item without using it.
    pub(crate) is_reexport: bool,
}

/// Splits Rust source into tokens, and omits comments and white space. `::` is one token.
pub(crate) fn tokens(text: &str) -> Vec<Token> {
    let bytes = text.as_bytes();
    let mut found = Vec::new();
    let mut at = 0;
    let mut line = 1;
    while at < bytes.len() {
        let rest = &text[at..];
        let length = match bytes[at] {
            byte if byte.is_ascii_whitespace() => 1,
            b'/' if rest.starts_with("//") => rest.find('\n').unwrap_or(rest.len()),
            b'"' => string_literal_len(rest),
            b'\'' => match rest[1..].chars().next() {
                Some('\\') => 4 + rest[3..].find('\'').expect("a character ends"),
                Some(char) if rest[1 + char.len_utf8()..].starts_with('\'') => 2 + char.len_utf8(),
                _ => 1,
            },
            byte if byte.is_ascii_alphanumeric() || byte == b'_' => {
                let word = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'_').count();
                let hashes = rest[word..].bytes().take_while(|byte| *byte == b'#').count();
                if matches!(&rest[..word], "r" | "br") && rest[word + hashes..].starts_with('"') {
                    let end = format!("\"{}", "#".repeat(hashes));
                    let start = word + hashes + 1;
                    start + rest[start..].find(&end).expect("a raw string ends") + end.len()
                } else {
                    word
                }
            }
            _ if rest.starts_with("::") => 2,
            _ => rest.chars().next().expect("there is one").len_utf8(),
        };
        let text = &rest[..length];
        if !text.starts_with("//") && !text.trim().is_empty() {
            found.push(Token { text: text.to_owned(), line });
        }
        line += text.matches('\n').count();
        at += length;
    }
    found
}

/// Returns the length of the string literal at the start of `text`.
fn string_literal_len(text: &str) -> usize {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            b'"' if !escaped => return at + 1,
            _ => escaped = byte == b'\\' && !escaped,
        }
    }
    panic!("a string ends")
}

fn starts_with(tokens: &[Token], words: &[&str]) -> bool {
    tokens.len() >= words.len() && tokens.iter().zip(words).all(|(token, word)| token.text == *word)
}

/// Returns the number of tokens from the opening bracket `tokens[0]` up to and including the matching closing bracket.
fn group_len(tokens: &[Token]) -> usize {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate() {
        match token.text.as_str() {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return at + 1;
        }
    }
    tokens.len()
}

/// Returns the tokens without the `#[cfg(test)]` items.
pub(crate) fn without_tests(tokens: &[Token]) -> Vec<Token> {
    let mut kept = Vec::new();
    let mut at = 0;
    while at < tokens.len() {
        if !starts_with(&tokens[at..], &["#", "[", "cfg", "(", "test", ")", "]"]) {
            kept.push(tokens[at].clone());
            at += 1;
            continue;
        }
        at += 7;
        while at < tokens.len() {
            match tokens[at].text.as_str() {
                ";" => break,
                "{" => {
                    at += group_len(&tokens[at..]) - 1;
                    break;
                }
                "(" | "[" => at += group_len(&tokens[at..]),
                _ => at += 1,
            }
        }
        at += 1;
    }
    kept
}

/// Loads the file at `path` and, recursively, the files of its `mod` declarations. Keeps `#[cfg(test)]` code only if `with_tests` is true.
pub(crate) fn load_module_tree(path: &Path, module: &[String], with_tests: bool) -> Vec<File> {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let all = tokens(&text);
    let tokens = if with_tests { all } else { without_tests(&all) };
    let stem = path.file_stem().unwrap().to_str().unwrap();
    let dir = path.parent().unwrap();
    let dir = if matches!(stem, "mod" | "main" | "lib") { dir.to_owned() } else { dir.join(stem) };
    let mut below = Vec::new();
    for (at, three) in tokens.windows(3).enumerate() {
        if three[0].text != "mod" || three[2].text != ";" {
            continue;
        }
        let name = &three[1].text;
        let given = at.checked_sub(6).filter(|at| starts_with(&tokens[*at..], &["#", "[", "path", "="]));
        let path = match given {
            Some(given) => dir.join(tokens[given + 4].text.trim_matches('"')),
            None if dir.join(name).join("mod.rs").exists() => dir.join(name).join("mod.rs"),
            None => dir.join(format!("{name}.rs")),
        };
        let module: Vec<_> = module.iter().chain([name]).cloned().collect();
        below.extend(load_module_tree(&path, &module, with_tests));
    }
    let mut files = vec![File { path: path.to_owned(), module: module.to_vec(), tokens }];
    files.append(&mut below);
    files
}

impl File {
    /// Returns all paths in this file, from both `use` declarations and code. `modules` lists all modules of the crate.
    pub(crate) fn paths(&self, modules: &BTreeSet<Vec<String>>) -> Vec<PathRef> {
        let mut used = Vec::new();
        let mut code = Vec::new();
        // The enclosing inline modules, each with the brace depth at which it ends.
        let mut inner: Vec<(String, usize)> = Vec::new();
        let mut at = 0;
        let mut depth = 0;
        while at < self.tokens.len() {
            let here = &self.tokens[at..];
            let before = at.checked_sub(1).map_or("", |at| self.tokens[at].text.as_str());
            match here[0].text.as_str() {
                "{" => depth += 1,
                "}" => {
                    depth -= 1;
                    inner.pop_if(|(_, opened)| *opened == depth);
                }
                "mod" if here.get(2).is_some_and(|token| token.text == "{") => {
                    inner.push((here[1].text.clone(), depth));
                }
                "use" if !starts_with(&here[1..], &["<"]) => {
                    let mut tree = UseTreeParser {
                        tokens: here,
                        at: 1,
                        inner: &inner,
                        is_reexport: before == "pub" || before == ")",
                    };
                    tree.read(&[], &mut used);
                    at += tree.at;
                    continue;
                }
                // A name after one dot is a field or method. A name after two dots (a range or a struct update) can start a path.
                _ if before != "::" && (before != "." || (at > 1 && self.tokens[at - 2].text == ".")) => {
                    let mut path = vec![here[0].text.clone()];
                    while starts_with(&here[path.len() * 2 - 1..], &["::"])
                        && here.get(path.len() * 2).is_some_and(|token| is_word(&token.text))
                    {
                        path.push(here[path.len() * 2].text.clone());
                    }
                    if path.len() > 1 && is_word(&path[0]) {
                        let inner = inner.len();
                        code.push((inner, PathRef { line: here[0].line, path, alias: None, is_reexport: false }));
                    }
                }
                _ => {}
            }
            at += 1;
        }
        let aliases: BTreeMap<_, _> =
            used.iter().filter_map(|(_, named)| Some((named.alias.clone()?, named.path.clone()))).collect();
        let mut names = Vec::new();
        for (inner, mut named) in used.into_iter().chain(code) {
            // If the path starts with an imported name, replace that name with its full path. Skip the `use` declaration that imports the
            // name, because a declaration such as `use std;` would be expanded with itself.
            if let Some(path) = aliases.get(&named.path[0])
                && named.alias.as_ref() != Some(&named.path[0])
            {
                named.path.splice(..1, path.iter().cloned());
            }
            named.path = self.absolute(named.path, inner, modules);
            names.push(named);
        }
        names
    }

    /// Makes `path` absolute. `inner` is the number of inline modules that enclose the path in this file.
    fn absolute(&self, path: Vec<String>, inner: usize, modules: &BTreeSet<Vec<String>>) -> Vec<String> {
        let mut base = self.module.clone();
        base.extend((0..inner).map(|_| "inner".to_owned()));
        let mut rest = path.as_slice();
        match rest[0].as_str() {
            "crate" => base.clear(),
            "self" | "super" => {}
            child => {
                let is_child = modules.contains(&[base.as_slice(), &[child.to_owned()]].concat());
                return if is_child { [&["crate".to_owned()], &*base, rest].concat() } else { path };
            }
        }
        while let Some(first) = rest.first().filter(|first| matches!(first.as_str(), "crate" | "self" | "super")) {
            if first == "super" {
                base.pop();
            }
            rest = &rest[1..];
        }
        [&["crate".to_owned()], &*base, rest].concat()
    }

    /// Returns true if `word` occurs in the file outside of `use` declarations.
    pub(crate) fn mentions(&self, word: &str) -> bool {
        let mut in_use = false;
        self.tokens.windows(2).any(|two| {
            in_use = two[0].text == "use" || (in_use && two[0].text != ";");
            !in_use && two[0].text != "." && two[1].text == word
        })
    }

    /// Returns true if this file defines an item or a macro called `name`.
    pub(crate) fn defines(&self, name: &str) -> bool {
        const WORDS: &[&str] = &["fn", "struct", "enum", "trait", "type", "const", "static", "mod"];
        self.tokens.windows(2).any(|two| two[1].text == name && WORDS.contains(&two[0].text.as_str()))
            || self.macros().any(|word| word == name)
    }

    /// Returns the names of the macros that this file defines with `macro_rules!`.
    pub(crate) fn macros(&self) -> impl Iterator<Item = &str> {
        let rules = self.tokens.windows(3).filter(|three| starts_with(three, &["macro_rules", "!"]));
        rules.map(|three| three[2].text.as_str())
    }

    /// Returns the unqualified names of the types for which this file has an `impl`.
    pub(crate) fn impl_types(&self) -> BTreeSet<&str> {
        let starts = self.tokens.iter().enumerate().filter(|(_, token)| token.text == "impl");
        starts.filter_map(|(at, _)| impl_type(&self.tokens[at + 1..])).collect()
    }
}

/// Returns the unqualified name of the type of an `impl` block. `tokens` start after the `impl` keyword.
fn impl_type(tokens: &[Token]) -> Option<&str> {
    let mut angles = 0;
    let mut name = None;
    for (at, token) in tokens.iter().enumerate() {
        match token.text.as_str() {
            "<" => angles += 1,
            ">" if tokens[at - 1].text != "-" => angles -= 1,
            "{" | "where" if angles == 0 => return name,
            "(" | ")" | "," | ";" | "=" if angles == 0 => return None,
            word if angles == 0 && is_word(word) => name = Some(word),
            _ => {}
        }
    }
    None
}

pub(crate) fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
}

/// A parser for the tree of paths in a `use` declaration.
struct UseTreeParser<'a> {
    tokens: &'a [Token],
    at: usize,
    inner: &'a [(String, usize)],
    is_reexport: bool,
}

impl UseTreeParser<'_> {
    /// Parses one branch of a `use` tree, such as `a::{b, c}`. Appends each path in the branch to `found`, with the prefix `stem`.
    fn read(&mut self, stem: &[String], found: &mut Vec<(usize, PathRef)>) {
        let mut path = stem.to_vec();
        let line = self.tokens[self.at].line;
        loop {
            let token = &self.tokens[self.at];
            self.at += 1;
            match token.text.as_str() {
                "{" => {
                    while self.tokens[self.at].text != "}" {
                        self.read(&path, found);
                        if self.tokens[self.at].text == "," {
                            self.at += 1;
                        }
                    }
                    self.at += 1;
                    return;
                }
                "::" => {}
                word => path.push(word.to_owned()),
            }
            if matches!(self.tokens[self.at].text.as_str(), "," | "}" | ";" | "as") {
                break;
            }
        }
        path.pop_if(|last| last == "self" && !stem.is_empty());
        let mut alias = path.last().cloned();
        if self.tokens[self.at].text == "as" {
            alias = Some(self.tokens[self.at + 1].text.clone());
            self.at += 2;
        }
        found.push((self.inner.len(), PathRef { line, path, alias, is_reexport: self.is_reexport }));
    }
}
