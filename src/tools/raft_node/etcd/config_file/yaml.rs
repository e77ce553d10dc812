//! Reads a small YAML document into a tree. Mappings keep their order, their lines and their duplicates.
//!
//! serde-saphyr 3.3 saves no code here. It passes a number to a visitor without its spelling, and its merges drop
//! replaced keys, so it needs a second tree and our own merging.

use std::collections::BTreeMap;

use granit_parser::{Event, Parser, ScalarStyle, StrInput, Tag};
use thiserror::Error;

/// The limit of the tree, with its aliases expanded.
const MAX_TREE_BYTES: usize = 2 << 20;
/// The size of a value apart from its text.
const VALUE_BYTES: usize = 128;
const MAX_DEPTH: usize = 16;

#[derive(Debug, Error)]
#[error("line {line}: {why}")]
pub(super) struct Invalid {
    line: usize,
    why: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Null,
    /// A number or a boolean also keeps its spelling.
    Text(String),
    List(Vec<Value>),
    Mapping(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: Value,
    pub(super) line: usize,
    /// True if the entry comes from `<<`, so that a later one is meant to replace it.
    pub(super) is_merged: bool,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && self.value == other.value
    }
}

/// Parses a file that has one mapping, or nothing. No error quotes a value, which could be a password.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<Entry>, Invalid> {
    let text = decode(bytes)?;
    let mut reader = Reader { events: Parser::new_from_str(&text), line: 1, size: 0, anchors: BTreeMap::new() };
    let mut first = None;
    loop {
        match reader.next()? {
            Event::StreamStart { .. } | Event::DocumentStart { .. } | Event::DocumentEnd { .. } => {}
            Event::StreamEnd { .. } => return Ok(first.unwrap_or_default()),
            event => {
                let line = reader.line;
                let invalid = |why: &str| Err(Invalid { line, why: why.to_owned() });
                match reader.value(event, 0)? {
                    Value::Null => first = first.or(Some(Vec::new())),
                    _ if first.is_some() => return invalid("etcd would skip this second document. Remove its ---"),
                    Value::Mapping(entries) => first = Some(entries),
                    Value::Text(_) | Value::List(_) => return invalid("a setting must have the form KEY: VALUE"),
                }
            }
        }
    }
}

fn decode(bytes: &[u8]) -> Result<String, Invalid> {
    let text = String::from_utf8_lossy(bytes).into_owned(); // a comment can be in any encoding
    match text.find(|character: char| character.is_control() && !matches!(character, '\t' | '\r' | '\n')) {
        Some(at) => Err(Invalid {
            line: text[..at].matches('\n').count() + 1,
            why: "it has a control character. Save the file as UTF-8".to_owned(),
        }),
        None => Ok(text),
    }
}

struct Reader<'a> {
    events: Parser<'a, StrInput<'a>>,
    /// The line of the latest event.
    line: usize,
    size: usize,
    /// Each anchor's value, and its size.
    anchors: BTreeMap<usize, (Value, usize)>,
}

impl<'a> Reader<'a> {
    fn invalid(&self, why: impl Into<String>) -> Invalid {
        Invalid { line: self.line, why: why.into() }
    }

    fn next(&mut self) -> Result<Event<'a>, Invalid> {
        match self.events.next() {
            Some(Ok((event, span))) => {
                self.line = span.start.line();
                Ok(event)
            }
            Some(Err(error)) => {
                Err(Invalid { line: error.marker().line(), why: format!("bad YAML: {}", error.info()) })
            }
            None => Err(self.invalid("the file ends inside a value")),
        }
    }

    fn grow(&mut self, bytes: usize) -> Result<(), Invalid> {
        self.size += bytes;
        if self.size > MAX_TREE_BYTES {
            return Err(self.invalid("the file has too many values, if its aliases are expanded"));
        }
        Ok(())
    }

    /// Returns the value that starts with `event`.
    fn value(&mut self, event: Event<'a>, depth: usize) -> Result<Value, Invalid> {
        let size_before = self.size;
        self.grow(VALUE_BYTES)?;
        let (value, anchor) = match event {
            _ if depth > MAX_DEPTH => return Err(self.invalid(format!("values nest more than {MAX_DEPTH} deep"))),
            Event::Scalar { tag: Some(tag), .. }
            | Event::SequenceStart { tag: Some(tag), .. }
            | Event::MappingStart { tag: Some(tag), .. }
                if !keeps_value(&tag) =>
            {
                return Err(self.invalid("the value has an unsupported tag. Write the value itself"));
            }
            Event::Scalar { value: text, .. } if text.contains(char::REPLACEMENT_CHARACTER) => {
                return Err(self.invalid("the text is not UTF-8"));
            }
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                self.grow(text.len())?;
                let is_text = !matches!(style, ScalarStyle::Plain { .. })
                    || tag.is_some_and(|tag| tag.core_suffix() == Some("str"));
                let is_null = !is_text && matches!(&*text, "" | "~" | "null" | "Null" | "NULL");
                (if is_null { Value::Null } else { Value::Text(text.into_owned()) }, anchor)
            }
            Event::SequenceStart { anchor_id: anchor, .. } => (Value::List(self.list(depth + 1)?), anchor),
            Event::MappingStart { anchor_id: anchor, .. } => (Value::Mapping(self.mapping(depth + 1)?), anchor),
            Event::Alias { anchor_id: anchor, .. } => {
                let (_, size) = self.anchors.get(&anchor).ok_or_else(|| self.invalid("an alias contains itself"))?;
                self.grow(*size)?;
                (self.anchors[&anchor].0.clone(), 0)
            }
            _ => return Err(self.invalid("a value is missing")),
        };
        if anchor != 0 {
            self.anchors.insert(anchor, (value.clone(), self.size - size_before));
        }
        Ok(value)
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Value>, Invalid> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd { .. } => return Ok(items),
                event => items.push(self.value(event, depth)?),
            }
        }
    }

    fn mapping(&mut self, depth: usize) -> Result<Vec<Entry>, Invalid> {
        let mut entries = Vec::new();
        loop {
            let event = self.next()?;
            let line = self.line;
            if matches!(event, Event::MappingEnd { .. }) {
                return Ok(entries);
            }
            let Value::Text(key) = self.value(event, depth)? else {
                return Err(self.invalid("a key must be a word. If this is a template, fill it in"));
            };
            let event = self.next()?;
            match self.value(event, depth)? {
                value if key != "<<" => entries.push(Entry { key, value, line, is_merged: false }),
                // The first mapping of a list has priority.
                Value::List(values) => {
                    for one in values.into_iter().rev() {
                        self.merge(one, &mut entries)?;
                    }
                }
                value => self.merge(value, &mut entries)?,
            }
        }
    }

    fn merge(&self, value: Value, entries: &mut Vec<Entry>) -> Result<(), Invalid> {
        let Value::Mapping(merged) = value else { return Err(self.invalid("<< takes only mappings")) };
        entries.extend(merged.into_iter().map(|entry| Entry { is_merged: true, ..entry }));
        Ok(())
    }
}

/// Returns false for a tag such as `!!binary` or `!vault`, whose text is not the value.
fn keeps_value(tag: &Tag) -> bool {
    matches!(tag.core_suffix(), Some("str" | "int" | "float" | "bool" | "null" | "seq" | "map"))
}

/// Returns the whole number that `text` means in YAML 1.1, which etcd reads. Helm writes large ones as `8.589934592e+09`.
pub(super) fn integer(text: &str) -> Option<i64> {
    let text = text.replace('_', "");
    let radixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let exact = radixes.iter().find_map(|(prefix, radix)| i64::from_str_radix(text.strip_prefix(prefix)?, *radix).ok());
    let is_whole = |number: &f64| number.fract() == 0.0 && number.abs() < i64::MAX as f64;
    exact.or_else(|| text.parse().ok().filter(is_whole).map(|number| number as i64))
}
