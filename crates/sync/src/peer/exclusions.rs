//! Translates an exclusion that was written for restic or rsync into lines of `.gitignore`.
//!
//! The rule always keeps the line that git would read, because backups and `.syncignore` have stored it. Further lines add what the other
//! programs exclude. A negation gets none, because they would send files that an earlier rule keeps out.

use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use crate::folder::matches_name;

/// Each `**` within a name doubles the lines of its rule, so further ones keep git's meaning.
const MAX_SPANS: usize = 3;
/// The starts of the folders of Windows that only look like variables.
const WINDOWS_NAMES: [&str; 2] = ["RECYCLE", "WINDOWS."];

/// Returns the pattern of rsync's `- PATTERN`, in git's syntax.
pub fn without_sign(rule: &str) -> Option<String> {
    let pattern = rule.strip_prefix("- ")?.trim_start();
    let escape = if pattern.starts_with(['!', '#']) { "\\" } else { "" };
    Some(format!("{escape}{pattern}"))
}

/// Returns the first variable in `pattern` that restic or a shell would expand. Names such as `~$*` and `*$py.class` have none.
pub fn variable(pattern: &str) -> Option<&str> {
    let is_in_name = |char: char| char.is_ascii_alphanumeric() || char == '_';
    for (at, _) in pattern.match_indices('$') {
        let before = &pattern[..at];
        let after = &pattern[at + 1..];
        if before.ends_with(['\\', '$']) || WINDOWS_NAMES.iter().any(|name| after.starts_with(name)) {
            continue;
        }
        if let Some(braced) = after.strip_prefix('{') {
            let rest = braced.trim_start_matches(is_in_name);
            if rest.len() < braced.len() && rest.starts_with('}') {
                return Some(&pattern[at..=pattern.len() - rest.len()]);
            }
        }
        let (name, rest) = after.split_at(after.find(|char| !is_in_name(char)).unwrap_or(after.len()));
        let is_capitalised = name.len() > 1 && !name.contains(|char: char| char.is_ascii_lowercase());
        let is_parent = before.ends_with('/') && rest.len() > 1 && rest.starts_with('/');
        if name.starts_with(|char: char| char.is_ascii_alphabetic()) && (is_capitalised || is_parent) {
            return Some(&pattern[at..=at + name.len()]);
        }
    }
    None
}

/// Returns the lines for what restic and rsync exclude by `line`, and git does not. `sources` are absolute paths of the directory.
pub fn further_lines(line: &str, sources: &[PathBuf]) -> Vec<String> {
    let mut lines = Vec::new();
    for reading in readings(line) {
        let pattern = Pattern::new(&reading);
        if !reading.starts_with('/') && pattern.names.len() > 1 {
            // Unlike `**/`, this prefix leaves the top to the rule itself, and to the negations that a user has stored after it.
            if !is_any_depth(pattern.names[0]) {
                lines.push(format!("*/**{}", pattern.line_from(0)));
            }
            // restic sees the name of the source, and so does rsync if the source has no slash at its end.
            for name in sources.iter().filter_map(|source| source.file_name()) {
                lines.extend(pattern.remainders(Path::new(name)));
            }
        }
        for source in sources {
            for further in below_spelled_source(&reading, source) {
                if !lines.contains(&further) {
                    lines.push(further);
                }
            }
        }
        if reading != line {
            lines.push(reading);
        }
    }
    lines
}

/// Returns the lines for the rest of a relative `pattern` that begins with the last names of `source`, as `home/ada/.ssh` does.
pub fn below_spelled_source(pattern: &str, source: &Path) -> Vec<String> {
    if pattern.starts_with('/') {
        return Vec::new();
    }
    let pattern = Pattern::new(pattern);
    let directories = names_of(source);
    let mut lines = Vec::new();
    for count in 1..pattern.names.len() {
        let spelled: Vec<_> = pattern.names[..count].iter().map(|name| name.as_bytes()).collect();
        if directories.ends_with(&spelled) && !pattern.covers_all_from(count) {
            lines.push(pattern.line_from(count));
        }
    }
    lines
}

/// Returns the lines for what the absolute `pattern` matches below `source`.
pub fn lines_below(pattern: &str, source: &Path) -> Vec<String> {
    Pattern::new(pattern).remainders(source)
}

/// Resolves the links in the directories that the absolute `pattern` spells out, as far as they lead to the resolved path `source`.
pub fn with_real_start(pattern: &str, source: &Path) -> Option<String> {
    pattern.rmatch_indices('/').find_map(|(at, _)| {
        let start = Path::new(&pattern[..at]).canonicalize().ok()?;
        source.starts_with(&start).then(|| format!("{}{}", start.display(), &pattern[at..]))
    })
}

/// Returns `line`, and the patterns for rsync's reading of `a**b`, in which the stars also match slashes.
fn readings(line: &str) -> Vec<String> {
    let mut heads = vec![String::new()];
    let mut done = 0;
    let mut spans = 0;
    while let Some(start) = line[done..].find("**").map(|at| done + at) {
        let before = &line[..start];
        let after = line[start..].trim_start_matches('*');
        let end = line.len() - after.len();
        let is_at_edge = before.is_empty() || after.is_empty() || after == "/";
        let is_whole_name = before.ends_with('/') && after.starts_with('/');
        let mut deeper = Vec::new();
        if !is_at_edge && !is_whole_name && spans < MAX_SPANS {
            deeper.extend(heads.iter().map(|head| format!("{head}{}*/**/*", &line[done..start])));
            spans += 1;
        }
        for head in &mut heads {
            head.push_str(&line[done..end]);
        }
        heads.append(&mut deeper);
        done = end;
    }
    heads.into_iter().map(|head| head + &line[done..]).collect()
}

fn is_any_name(name: &str) -> bool {
    name.bytes().all(|byte| byte == b'*')
}

fn is_any_depth(name: &str) -> bool {
    name.len() > 1 && is_any_name(name)
}

struct Pattern<'a> {
    names: Vec<&'a str>,
    is_for_directories: bool,
}

impl<'a> Pattern<'a> {
    fn new(text: &'a str) -> Self {
        let names = text.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
        Self { names, is_for_directories: text.ends_with('/') }
    }

    /// Returns the anchored line with the names from index `start`.
    fn line_from(&self, start: usize) -> String {
        format!("/{}{}", self.names[start..].join("/"), if self.is_for_directories { "/" } else { "" })
    }

    /// Returns a line for each way in which the first names match all of `source`. Omits a line that would leave the backup empty.
    fn remainders(&self, source: &Path) -> Vec<String> {
        // The indices of the names with which the match can continue, in order.
        let mut starts = vec![0];
        for directory in names_of(source) {
            let mut next = Vec::new();
            for start in starts {
                for (at, name) in self.names.iter().enumerate().skip(start) {
                    // `**` takes the directory, or leaves it to the next name.
                    if is_any_depth(name) {
                        next.push(at);
                        continue;
                    }
                    if matches_name(name, directory) {
                        next.push(at + 1);
                    }
                    break;
                }
            }
            next.sort_unstable();
            next.dedup();
            starts = next;
        }
        // From its first name, the pattern is its own line.
        starts.retain(|start| *start > 0 && !self.covers_all_from(*start));
        starts.into_iter().map(|start| self.line_from(start)).collect()
    }

    fn covers_all_from(&self, start: usize) -> bool {
        let names = &self.names[start..];
        let levels = names.iter().filter(|name| !is_any_depth(name)).count();
        // `/*/**` and `/*/` spare the files at the top.
        let spares_top =
            self.is_for_directories || (levels == 1 && names.last().is_some_and(|last| is_any_depth(last)));
        names.iter().all(|name| is_any_name(name)) && (levels == 0 || (levels == 1 && !spares_top))
    }
}

/// Resolves `..` without the disk, as restic does. The path may be that of another machine.
fn names_of(path: &Path) -> Vec<&[u8]> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => names.push(name.as_bytes()),
            Component::ParentDir => drop(names.pop()),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn relative_path_matches_at_any_depth_and_from_the_name_of_the_source() {
        for (line, expected) in [
            ("a/b", "*/**/a/b"),
            ("a//b/", "*/**/a/b/"),
            ("ada/.ssh", "*/**/ada/.ssh /.ssh"),
            ("**/a*/key", "/key"),
            ("ada/*", "*/**/ada/*"),
            ("home/**/*.o", "*/**/home/**/*.o"),
            ("/src/**.o", "/src/*/**/*.o"),
            ("x**y", "*/**/x*/**/*y x*/**/*y"),
        ] {
            assert_eq!(further_lines(line, &["/home/ada".into()]).join(" "), expected, "{line}");
        }
        for line in ["ada", "home", "a/", "/a/b", "**/a/b", "**.o", "a**", "/a/**/b"] {
            assert_eq!(further_lines(line, &["/home/ada".into()]).join(" "), "", "{line}");
        }
    }

    #[test]
    fn absolute_pattern_leaves_what_follows_the_source_unless_that_is_everything() {
        for (pattern, expected) in [
            ("/home/*/.ssh", "/.ssh"),
            ("/*/{ada,bob}/a/*.o/", "/a/*.o/"),
            ("/home/**/*.iso", "/**/*.iso"),
            ("/**/ada/key", "/key"),
            ("/home/**/a??/key", "/**/a??/key /key"),
            ("/home/*/*/", "/*/"),
            ("/home/b*/.ssh", ""),
            ("/home/*", ""),
            ("/home/**", ""),
            ("/home/*/*", ""),
            ("/home/**/*", ""),
        ] {
            assert_eq!(lines_below(pattern, Path::new("/home/bob/../ada")).join(" "), expected, "{pattern}");
        }
    }

    #[test]
    fn variable_is_told_from_a_name_with_a_dollar() {
        for (pattern, expected) in [
            ("/home/$USER/.ssh", "$USER"),
            ("/home/$user/.ssh", "$user"),
            ("/tmp/${user}_a", "${user}"),
            ("$RECYCLE.BIN/$USER.log", "$USER"),
            ("$GOPATH", "$GOPATH"),
        ] {
            assert_eq!(variable(pattern), Some(expected));
        }
        for name in
            "/d/$RECYCLE.BIN/* $Recycle.Bin $WINDOWS.~BT $$AVG \\$AVG ~$* *$py.class A$1.class $tf/ a$".split(' ')
        {
            assert_eq!(variable(name), None, "{name}");
        }
    }

    #[test]
    fn no_rule_gives_a_negation_a_comment_or_unbounded_lines() {
        let config = ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() };
        proptest!(config, |(rule in r"(\*\*|[-/*/.!#${}\[\] aAé\\]){1,20}")| {
            prop_assert!(variable(&rule).is_none_or(|found| found.starts_with('$')));
            let pattern = without_sign(&format!("- {rule}")).unwrap();
            let lines = [further_lines(&pattern, &["/a".into()]), lines_below(&pattern, Path::new("/a/A"))].concat();
            prop_assert!(lines.len() < 100);
            prop_assert!(lines.iter().chain([&pattern]).all(|line| !line.starts_with(['!', '#'])));
        });
    }
}
