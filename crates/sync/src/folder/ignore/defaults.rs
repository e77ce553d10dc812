//! The rules that apply without any of the user.

use std::sync::LazyLock;

use super::editors::{self, NAMELESS};
use super::matching::IgnoreRules;
use super::text;
use crate::merge::RelPath;

impl IgnoreRules {
    /// The local rules of a new directory.
    pub(crate) const DEFAULTS: &str = editors::DEFAULTS;

    /// Returns true if a backup of 0.7.0 has not stored `path`, because of its default rules.
    pub(crate) fn was_default(path: &RelPath) -> bool {
        static RULES: LazyLock<IgnoreRules> = LazyLock::new(|| {
            let mut rules = IgnoreRules::default();
            // Without their heading, they also match directories.
            rules.set_local(IgnoreRules::DEFAULTS.split_once('\n').unwrap_or_default().1.as_bytes());
            rules
        });
        RULES.is_ignored(path, false)
    }

    /// Returns the rules of a `.sync/ignore` that no directory has by default, or `None` if there are none.
    pub(crate) fn beyond_defaults(text: &[u8]) -> Option<Self> {
        let is_default = |line: &[u8]| {
            Self::DEFAULTS.lines().chain(NAMELESS.iter().copied()).any(|default| default.as_bytes() == line)
        };
        let is_own = |line: &&[u8]| !line.is_empty() && !line.starts_with(b"#") && !is_default(line);
        let own: Vec<_> = text::lines(text).filter(is_own).collect();
        if own.iter().all(|line| line.starts_with(b"!")) {
            return None;
        }
        let mut rules = Self::default();
        rules.set_local(&own.join(&b'\n'));
        Some(rules)
    }

    /// Returns true if a backup has `rule` by default.
    pub(crate) fn is_default_of_backup(rule: &str) -> bool {
        NAMELESS.contains(&rule)
    }
}
