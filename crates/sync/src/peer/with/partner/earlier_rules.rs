//! Keeps the rules of a backup's previous run that a command omits, because one of them may protect a secret.

use crate::folder::{IgnoreRules, Skip};

/// Where the rules of the previous run were stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    Link,
    /// Its negations do not count, or the backup could request any ignored file.
    Backup,
}

/// Appends the `earlier` lines that `lines` omit, and returns their options. `source` is the absolute path of the source.
pub(super) fn keep(lines: &mut Vec<String>, earlier: &[String], store: Store, source: &str) -> Vec<String> {
    // 0.7.0 has stored these spellings, which matched nothing.
    let is_void = |line: &str| {
        ["~", "$HOME", "${HOME}", source].iter().any(|top| line.strip_prefix(top).is_some_and(|it| it.starts_with('/')))
    };
    let mut kept = Vec::new();
    let mut options = Vec::new();
    let mut from = IgnoreRules::FROM;
    let mut kept_from = IgnoreRules::FROM;
    for line in earlier.iter().filter(|line| !line.contains(['\n', '\r', '\u{feff}']) && !is_void(line)) {
        if line.starts_with(IgnoreRules::FROM) {
            from = line.as_str();
            continue;
        }
        let file = from.strip_prefix(IgnoreRules::FROM).filter(|file| !file.is_empty());
        let is_repeated = lines.contains(line);
        // The deletion of a line from its file ends a rule.
        if !is_repeated && file.is_some() && lines.iter().any(|other| other == from) {
            continue;
        }
        let option = match (line.as_str(), file) {
            (negation, _) if negation.starts_with('!') && (is_repeated || store == Store::Link) => None,
            (IgnoreRules::INCLUDE_GIT, None) => Some("--gitignore".to_owned()),
            (other, _) if let Some(skip) = Skip::of_line(other) => Some(skip.option().to_owned()),
            (other, _) if other.starts_with(['!', '#']) && other != IgnoreRules::INCLUDE_GIT => continue,
            (_, Some(file)) => Some(format!("--exclude-file '{file}'")),
            (rule, None) => Some(format!("--ignore '{rule}'")),
        };
        options.extend(option.filter(|option| !is_repeated && !options.contains(option)));
        // The lines after an omitted one follow it again, because the last match decides.
        if !options.is_empty() {
            kept.extend((std::mem::replace(&mut kept_from, from) != from).then(|| from.to_owned()));
            kept.push(line.clone());
        }
    }
    kept.extend((kept_from != IgnoreRules::FROM).then(|| IgnoreRules::FROM.to_owned()));
    // A kept negation must not override a new rule.
    if kept.iter().any(|line| line.starts_with('!')) {
        kept.extend(lines.iter().filter(|line| !line.starts_with(['!', '#']) && !earlier.contains(line)).cloned());
    }
    lines.append(&mut kept);
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.split_terminator('|').map(str::to_owned).collect()
    }

    #[test]
    fn omitted_rule_stays_but_nothing_that_sends_more() {
        for (earlier, given, store, kept, options) in [
            ("#backup|key|*.o", "#backup|*.o|key|new", Store::Link, "", ""),
            ("key|*.o", "*.o", Store::Backup, "key|*.o", "--ignore 'key'"),
            ("*.log|!a.log|#force .git", "", Store::Link, "*.log|!a.log", "--ignore '*.log'"),
            ("*.log|!a.log|#force .git|x\r!key|\u{feff}!key", "", Store::Backup, "*.log", "--ignore '*.log'"),
            ("*.log|!a.log", "!a.log", Store::Backup, "*.log|!a.log", "--ignore '*.log'"),
            ("*.log|!a.log", "*.log", Store::Link, "", ""),
            (
                "#one-file-system|#include .gitignore",
                "",
                Store::Backup,
                "#one-file-system|#include .gitignore",
                "--one-file-system|--gitignore",
            ),
            ("#from /f|a|b|#from ", "#from /f|a|#from ", Store::Link, "", ""),
            ("#from /f|a|b|#from ", "#from /moved|a|b|#from ", Store::Link, "", ""),
            ("#from /f|a|b|#from ", "", Store::Link, "#from /f|a|b|#from ", "--exclude-file '/f'"),
            ("~/.ssh|/src/*.iso", "/.ssh|/*.iso", Store::Link, "", ""),
        ] {
            let expected = [lines(given), lines(kept)].concat();
            for earlier in [lines(earlier), expected.clone()] {
                let mut found = lines(given);
                assert_eq!(keep(&mut found, &earlier, store, "/src"), lines(options), "{earlier:?}");
                assert_eq!(found, expected, "{earlier:?}");
            }
        }
    }

    #[test]
    fn new_rule_overrides_a_kept_negation() {
        let mut found = lines("key");
        keep(&mut found, &lines("*.log|!keep/*"), Store::Link, "/src");
        assert_eq!(found, lines("key|*.log|!keep/*|key"));
        let mut next = lines("key");
        keep(&mut next, &found, Store::Link, "/src");
        assert_eq!(next, found);
    }
}
