//! The `.bak` and `.orig` files that a backup leaves out only because their original is ignored.
//!
//! Such a file can be the copy of a secret, or the only dump of an excluded database. So it stays out, and each run names it until a rule
//! of its own decides.

use std::fmt::Write;

use netbelt_base::escape::harmless;

use crate::folder::matches_name;
use crate::merge::RelPath;

const MAX_NAMED: usize = 20;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct OmittedCopies {
    count: usize,
    /// The first of them, each with a rule that matches it.
    named: Vec<(RelPath, String)>,
}

impl OmittedCopies {
    /// `rule` is the one that ignores the original.
    pub(crate) fn add(&mut self, path: &RelPath, rule: &str) {
        self.count += 1;
        // The threads of a walk add paths in any order.
        let position = self.named.partition_point(|(other, _)| other < path);
        if position < MAX_NAMED {
            self.named.insert(position, (path.clone(), rule_for(path, rule)));
            self.named.truncate(MAX_NAMED);
        }
    }

    /// Returns `None` if there is no such file.
    pub fn text(&self) -> Option<String> {
        if self.count == 0 {
            return None;
        }
        let mut text = "some files are not backed up, because they look like copies of excluded files:".to_owned();
        for (path, rule) in &self.named {
            let rule = rule.replace('\'', r"'\''");
            let _ = write!(text, "\n  {path}: add --include '{rule}' to back it up, or --exclude '{rule}'");
        }
        if self.count > self.named.len() {
            let _ = write!(text, "\n  and {} more", self.count - self.named.len());
        }
        Some(harmless(&text).into_owned())
    }
}

/// Returns `*.db.bak` for the rule `*.db`, which also covers later copies. If that is not possible, spells out the path.
fn rule_for(path: &RelPath, rule_of_original: &str) -> String {
    let is_plain = !rule_of_original.contains(['/', '$']) && !rule_of_original.starts_with(['-', '+']);
    for suffix in [".bak", ".orig"] {
        let rule = format!("{rule_of_original}{suffix}");
        if is_plain && matches_name(&rule, path.name()) {
            return rule;
        }
    }
    let mut rule = "/".to_owned();
    for chunk in path.as_bytes().utf8_chunks() {
        for char in chunk.valid().chars() {
            match char {
                '*' | '?' | '[' | '{' | '$' | '\\' => rule.extend(['\\', char]),
                // A wildcard stands for one byte.
                _ if char.is_control() => rule += &"?".repeat(char.len_utf8()),
                _ => rule.push(char),
            }
        }
        rule += &"?".repeat(chunk.invalid().len());
    }
    rule
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advised_rule_extends_that_of_the_original_or_spells_out_the_path() {
        for (path, original, expected) in [
            (&b"d/shop.db.bak"[..], "*.db", "*.db.bak"),
            (b".env.orig", ".env", ".env.orig"),
            (b"a.db.orig.bak", "*.db", "/a.db.orig.bak"),
            (b"d/[$A]\n\xff.db.bak", "d/*.db", r"/d/\[\$A]??.db.bak"),
        ] {
            assert_eq!(rule_for(&RelPath::new(path.to_vec()).unwrap(), original), expected);
        }
    }
}
