//! The rules that apply without any of the user.

use std::sync::LazyLock;

use super::editors::{self, NAMELESS};
use super::matching::IgnoreRules;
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

    /// Returns true if a backup has `rule` by default.
    pub(crate) fn is_default_of_backup(rule: &str) -> bool {
        NAMELESS.contains(&rule)
    }
}
