//! The paths that a backup leaves out, by rule.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::omitted_copies::OmittedCopies;
use crate::folder::{IgnoreRules, Reason};
use crate::merge::{RelPath, WallTime};
use crate::peer::clock::wall_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::sync::Walk;

/// Further rules are counted together.
const MAX_RULES: usize = 200;
const MAX_EXAMPLES: usize = 3;
const MAX_TEXT_BYTES: usize = 300;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omission {
    pub(super) rule: String,
    /// The file or the option that has the rule.
    pub(super) file: String,
    /// An ignored directory counts as one path.
    count: usize,
    paths: Vec<String>,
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
    pub(super) hash_of_rules: u32,
    pub by_rule: Vec<Omission>,
}

impl Omissions {
    pub(super) fn add(&mut self, path: &RelPath, rule: &str, file: &str) {
        let find = |rule: &str, file: &str| self.by_rule.iter().position(|it| it.rule == rule && it.file == file);
        let (mut rule, mut file) = (shortened(rule), shortened(file));
        if self.by_rule.len() >= MAX_RULES && find(rule, file).is_none() {
            (rule, file) = ("...", "further files");
        }
        let at = find(rule, file).unwrap_or(self.by_rule.len());
        if at == self.by_rule.len() {
            self.by_rule.push(Omission { rule: rule.to_owned(), file: file.to_owned(), count: 0, paths: Vec::new() });
        }
        let Omission { count, paths, .. } = &mut self.by_rule[at];
        *count = count.saturating_add(1);
        paths.extend((paths.len() < MAX_EXAMPLES).then(|| shortened(&path.to_string()).to_owned()));
    }
}

/// Bounds a text for the record of a run, which must fit into one message.
pub(super) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}

/// The result of one pass over a source or a backup.
#[derive(Clone)]
pub struct Census {
    pub(in crate::peer) began: WallTime,
    pub(in crate::peer) walk: Walk,
    pub(in crate::peer) omissions: Omissions,
    pub(in crate::peer) copies: OmittedCopies,
}

impl Census {
    pub(in crate::peer) fn of(home: &Home, pinned: &[String]) -> Result<Self, Error> {
        let (began, mut omissions) = (wall_time(), Omissions::default());
        let mut copies = OmittedCopies::default();
        let walk = Walk::of(&home.disk()?, pinned, |path, Reason { rule, file, is_lasting_copy }| {
            if is_lasting_copy {
                copies.add(path, rule);
            }
            let is_default =
                file == Path::new(".git") || file.ends_with(".sync/ignore") && IgnoreRules::is_default_of_backup(rule);
            if file == Path::new(".syncignore") && pinned.iter().any(|line| line == rule) {
                omissions.add(path, rule, "--ignore");
            } else if !is_default {
                omissions.add(path, rule, &file.to_string_lossy());
            }
        });
        omissions.hash_of_rules = walk.hash_of_rules();
        Ok(Self { began, walk, omissions, copies })
    }
}
