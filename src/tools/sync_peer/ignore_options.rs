//! The options that add ignore rules.

use std::path::{Component, Path, PathBuf};

use clap::Args;
use netbelt_base::text;
use netbelt_sync::peer::add_rules::check_lines;

use crate::command::Failure;
use crate::folder::IgnoreRules;
use crate::tools::remedies::of_sync;

/// The limit for all files of `--exclude-file` together, whose rules must fit into one message.
const MAX_FILE_BYTES: usize = 256 << 10;

#[derive(Clone, Debug, Args)]
pub(super) struct IgnoreOptions {
    /// Ignore matching files on both sides; repeatable. A two-way sync also adds the rule to .syncignore
    ///
    /// The rule is a line of .gitignore, or the absolute path of something in DIR, which can start with ~/.
    #[arg(long, visible_alias = "exclude", value_name = "RULE", value_parser = rule)]
    ignore: Vec<String>,
    /// Ignore what the .gitignore files ignore, like --ignore with the line '#include .gitignore'
    #[arg(long)]
    gitignore: bool,
    /// Back up matching files although a file with rules ignores them; repeatable. --ignore takes precedence
    #[arg(long, value_name = "RULE", value_parser = rule, requires = "send_only")]
    include: Vec<String>,
    /// Read a rule for --ignore from each line of this file; repeatable
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    exclude_file: Vec<PathBuf>,
    /// Back up only the CACHEDIR.TAG of each directory that has one
    #[arg(long, requires = "send_only", hide_short_help = true)]
    exclude_caches: bool,
    /// Back up the mount points in DIR as empty directories
    #[arg(long, short = 'x', requires = "send_only", hide_short_help = true)]
    one_file_system: bool,
    /// End the rules of the backup's previous run that this command omits. Otherwise they still apply, and once exits with 1
    #[arg(long, requires = "send_only", hide_short_help = true)]
    pub(super) reset_rules: bool,
    /// The rules of each of `exclude_file`.
    #[arg(skip)]
    from_files: Vec<Vec<String>>,
}

impl IgnoreOptions {
    /// Reads the files of `--exclude-file`. Call this only once, because they can be pipes.
    pub(super) fn with_files(&self) -> Result<Self, Failure> {
        let mut room = MAX_FILE_BYTES;
        let mut read = |path: &PathBuf| {
            let fail = |why: String| Failure::usage(format!("cannot use --exclude-file {}: {why}", path.display()));
            let text = text::read_file(path, MAX_FILE_BYTES).map_err(|error| fail(error.to_string()))?;
            room = room.checked_sub(text.len()).ok_or_else(|| fail("the rules exceed 256 KiB".to_owned()))?;
            rules_in(&text).map_err(fail)
        };
        Ok(Self { from_files: self.exclude_file.iter().map(&mut read).collect::<Result<_, _>>()?, ..self.clone() })
    }

    /// Returns the lines to pin for `dir`.
    pub(super) fn lines(&self, dir: &Path, is_backup: bool) -> Result<Vec<String>, Failure> {
        let home = std::env::home_dir();
        let anchored = |rule: &String| {
            anchored(rule, dir, home.as_deref()).map_err(|why| Failure::usage(format!("the rule '{rule}' {why}")))
        };
        let flags = [
            (is_backup, IgnoreRules::BACKUP),
            (self.exclude_caches, IgnoreRules::SKIP_CACHES),
            (self.one_file_system, IgnoreRules::SKIP_MOUNTS),
            (self.gitignore, IgnoreRules::INCLUDE_GIT),
        ];
        let mut lines: Vec<_> =
            flags.iter().filter(|(is_set, _)| *is_set).map(|(_, line)| (*line).to_owned()).collect();
        for (path, rules) in self.exclude_file.iter().zip(&self.from_files) {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            lines.extend(is_backup.then(|| format!("{}{}", IgnoreRules::FROM, path.to_string_lossy().escape_debug())));
            lines.extend(rules.iter().map(anchored).collect::<Result<Vec<_>, _>>()?);
            lines.extend(is_backup.then(|| IgnoreRules::FROM.to_owned()));
        }
        lines.extend(self.ignore.iter().map(anchored).collect::<Result<Vec<_>, _>>()?);
        for rule in &self.include {
            lines.push(format!("{}{}", IgnoreRules::FORCE, anchored(rule)?));
        }
        check_lines(dir, &lines).map_err(of_sync)?;
        Ok(lines)
    }
}

fn rules_in(text: &[u8]) -> Result<Vec<String>, String> {
    let mut rules = Vec::new();
    for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
        let mut line = line.trim_ascii_start().to_vec();
        text::trim_returns(&mut line, number).map_err(|error| error.to_string())?;
        match str::from_utf8(&line) {
            Ok(line @ IgnoreRules::INCLUDE_GIT) => rules.push(line.to_owned()),
            _ if line.is_empty() || line.starts_with(b"#") => {}
            Ok(line) => rules.push(rule(line).map_err(|why| format!("line {number}: {why}"))?),
            Err(_) => return Err(format!("line {number} is not UTF-8")),
        }
    }
    Ok(rules)
}

/// Turns a path on this machine into a rule for `dir`. The error continues a sentence about `rule`.
fn anchored(rule: &str, dir: &Path, home: Option<&Path>) -> Result<String, String> {
    let (sign, pattern) = rule.split_at(usize::from(rule.starts_with('!')));
    let is_name = |name: &str| name.chars().all(|char| char.is_ascii_alphanumeric() || "_-{}".contains(char));
    let path = match pattern.split_once('/') {
        Some(("", _)) => PathBuf::from(pattern),
        Some(("~" | "$HOME" | "${HOME}", rest)) => {
            home.ok_or("needs a home directory: set HOME")?.join(rest.trim_start_matches('/'))
        }
        Some((first, rest)) if !rest.is_empty() && first.strip_prefix(['~', '$']).is_some_and(is_name) => {
            return Err(format!("is not expanded: write the whole path, or \\{pattern} for a directory of that name"));
        }
        Some(_) | None => return Ok(rule.to_owned()),
    };
    let (is_from_top, shown) = (pattern.starts_with('/'), dir.display());
    let relative = pattern.trim_start_matches('/');
    let (absolute, real) = (std::path::absolute(dir).ok(), dir.canonicalize().ok());
    let is_dir = |at: &&Path| absolute.as_deref() == Some(*at) || real.is_some() && at.canonicalize().ok() == real;
    let Some(top) = path.ancestors().filter(is_dir).last() else {
        // `/target` and `/var/cache` are also rules for the top of `dir`.
        let mut names = relative.split_terminator('/');
        let is_path = |(first, second): &(&str, &str)| {
            Path::new("/").join(first).join(second).exists() && !dir.join(first).exists()
        };
        return match names.next().zip(names.next()).filter(is_path) {
            _ if !is_from_top => Err(format!("is outside {shown}: remove it")),
            Some(_) => {
                Err(format!("is outside {shown}: remove it, or write {sign}{relative} for a path below {shown}"))
            }
            None => Ok(rule.to_owned()),
        };
    };
    let inside = path.strip_prefix(top).expect("it is an ancestor");
    let slash = if pattern.ends_with('/') { "/" } else { "" };
    let anchored = format!("{sign}/{}{slash}", inside.display());
    let has_twin = is_from_top && top.strip_prefix("/").is_ok_and(|top| dir.join(top).exists());
    match inside.components().next() {
        _ if top.parent().is_none() => Ok(anchored),
        None if has_twin => Ok(rule.to_owned()),
        None => Err(format!("names all of {shown}: remove it")),
        Some(_) if has_twin => Err(format!("has two meanings in {shown}: write {anchored} or {sign}{relative}")),
        Some(_) if inside.components().any(|name| name == Component::ParentDir) => {
            Err("matches nothing: write it without ..".to_owned())
        }
        Some(_) => Ok(anchored),
    }
}

/// Rejects a rule that would silently ignore nothing.
fn rule(text: &str) -> Result<String, &'static str> {
    match text.strip_prefix('!').unwrap_or(text) {
        pattern if pattern.trim().is_empty() => Err("the rule is empty, perhaps because a variable is not set"),
        pattern if pattern.contains(['\n', '\r']) => Err("a rule has one line: repeat the option"),
        pattern if pattern.starts_with("./") || pattern.starts_with("../") => {
            Err("a rule cannot start with ./ or ../: write /NAME for NAME at the top of the directory")
        }
        _ if text.starts_with('#') => Err("# starts a comment: write \\# for a name that starts with it"),
        _ if text.ends_with("\\ ") => Ok(text.to_owned()),
        _ => Ok(text.trim_end_matches(' ').to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_on_this_machine_becomes_a_rule_or_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let (home, dir) = (home.path(), home.path().join("docs"));
        std::fs::create_dir(&dir).unwrap();
        std::os::unix::fs::symlink("docs", home.join("link")).unwrap();
        let convert = |rule: &str| anchored(&rule.replace('@', home.to_str().unwrap()), &dir, Some(home));
        for (rule, expected) in [
            ("~/docs/.ssh", "/.ssh"),
            ("!$HOME/docs/a/*.o", "!/a/*.o"),
            ("@/docs/build/", "/build/"),
            ("@/link/key", "/key"),
            ("/etc", "/etc"),
            ("/bin/Debug", "/bin/Debug"),
            ("~$*", "~$*"),
            ("$RECYCLE.BIN/*", "$RECYCLE.BIN/*"),
        ] {
            assert_eq!(convert(rule).as_deref(), Ok(expected));
        }
        for rule in ["~/.ssh", "@/.ssh", "/usr/bin/*", "~ada/.ssh", "$XDG_CACHE_HOME/a", "@/docs", "~/docs/a/../b"] {
            assert!(convert(rule).is_err(), "{rule}");
        }
        std::fs::create_dir(dir.join("usr")).unwrap();
        assert_eq!(convert("/usr/bin/*").as_deref(), Ok("/usr/bin/*"));
        std::fs::create_dir_all(dir.join(dir.strip_prefix("/").unwrap())).unwrap();
        assert!(convert("@/docs/key").unwrap_err().contains("two meanings"));
    }

    #[test]
    fn file_has_a_rule_on_each_line_that_is_no_comment() {
        assert_eq!(rules_in(b"*.o\r\n\n # caf\xe9\n  key \n!a.o").unwrap(), ["*.o", "key", "!a.o"]);
        assert!(rules_in(b"a\n./b").unwrap_err().starts_with("line 2: "));
    }
}
