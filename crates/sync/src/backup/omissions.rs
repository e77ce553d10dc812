//! The paths that a run leaves out: by rule, or because they have vanished.

use std::fmt;

use netbelt_base::helpers::counted;
use serde::{Deserialize, Serialize};

use crate::merge::RelPath;

const MAX_NAMED_PATHS: usize = 20;
/// Further rules are counted together.
const MAX_RULES: usize = 200;
const MAX_EXAMPLES: usize = 3;
const MAX_TEXT_BYTES: usize = 300;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omission {
    pub(crate) rule: String,
    /// The file or the option that has the rule.
    pub(crate) file: String,
    /// An ignored directory counts as one path.
    count: usize,
    paths: Vec<String>,
}

impl Omission {
    pub(crate) fn first_path(&self) -> Option<&String> {
        self.paths.first()
    }
}

impl fmt::Display for Omission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.paths.join(", "))?;
        if self.count > self.paths.len() {
            write!(f, " and {} more", self.count - self.paths.len())?;
        }
        write!(f, ", by the rule '{}' in {}", self.rule, self.file)
    }
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omissions {
    /// Covers the rules that match nothing, too.
    pub(crate) hash_of_rules: u32,
    pub by_rule: Vec<Omission>,
}

impl Omissions {
    /// Stands for the rule by which a run skips its own backup.
    pub(crate) const OWN_TARGET: &str = "no backup contains itself";

    pub(crate) fn add(&mut self, path: &RelPath, rule: &str, file: &str) {
        let find = |rule: &str, file: &str| self.by_rule.iter().position(|it| it.rule == rule && it.file == file);
        let mut rule = shortened(rule);
        let mut file = shortened(file);
        if self.by_rule.len() >= MAX_RULES && find(rule, file).is_none() {
            rule = "...";
            file = "further files";
        }
        let at = find(rule, file).unwrap_or(self.by_rule.len());
        if at == self.by_rule.len() {
            self.by_rule.push(Omission { rule: rule.to_owned(), file: file.to_owned(), count: 0, paths: Vec::new() });
        }
        let Omission { count, paths, .. } = &mut self.by_rule[at];
        *count = count.saturating_add(1);
        // The threads of a walk add paths in any order, but equal runs must have equal examples.
        let path = shortened(&path.to_string()).to_owned();
        paths.insert(paths.partition_point(|other| *other < path), path);
        paths.truncate(MAX_EXAMPLES);
    }
}

/// Bounds a text for the record of a run, which must fit into one message.
pub(crate) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

/// The files that vanished before they were sent. The run is complete without them.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vanished {
    pub count: usize,
    /// The first of them.
    pub paths: Vec<String>,
}

impl Vanished {
    pub(crate) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(crate) fn add(&mut self, paths: &[RelPath]) {
        for path in paths.iter().map(|path| shortened(&path.to_string()).to_owned()) {
            if !self.paths.contains(&path) {
                self.count = self.count.saturating_add(1);
                self.paths.extend((self.paths.len() < MAX_NAMED_PATHS).then_some(path));
            }
        }
    }

    /// Returns `None` if no file has vanished.
    pub fn text(&self) -> Option<String> {
        let more = if self.count > self.paths.len() { ", ..." } else { "" };
        let files = counted(self.count as u64, "file");
        (!self.is_empty()).then(|| format!("{files} vanished before being sent: {}{more}", self.paths.join(", ")))
    }
}
