//! Turns a rule of an option into lines of `.gitignore` for one directory.

use std::path::{Component, Path, PathBuf};

use super::given::{Given, Syntax, checked, trimmed};
use crate::peer::compare::Direction;
use crate::peer::exclusions;

/// The directories to which the rules apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::tool) enum Scope<'a> {
    /// DIR and its running peers, or its backup.
    Directory,
    /// DIR and the directory of `--with`, before the agent has sent its path.
    UnknownPartner,
    /// DIR and the directory of `--with`, at this absolute path.
    Partner(&'a Path),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// The rule as git reads it.
    Own(String),
    /// A further reading of the rule.
    Added(String),
}

impl Line {
    pub(super) fn text(&self) -> &str {
        let (Self::Own(text) | Self::Added(text)) = self;
        text
    }
}

/// Each text continues a sentence about the rule.
#[derive(Debug, PartialEq, Eq)]
enum Refusal {
    /// The rule is a path outside DIR, unless its wildcards lead there.
    Outside(String),
    Other(String),
}

impl Refusal {
    fn into_text(self) -> String {
        let (Self::Outside(text) | Self::Other(text)) = self;
        text
    }
}

pub(super) struct Translator<'a> {
    dir: &'a Path,
    home: Option<&'a Path>,
    scope: Scope<'a>,
    direction: Direction,
    /// `dir` without links.
    real: Option<PathBuf>,
    /// The absolute paths of the directories, for absolute rules.
    places: Vec<PathBuf>,
    /// Those of `places` that send files. A relative rule can begin with their names.
    sources: Vec<PathBuf>,
}

impl<'a> Translator<'a> {
    pub(super) fn new(dir: &'a Path, home: Option<&'a Path>, scope: Scope<'a>, direction: Direction) -> Self {
        let real = dir.canonicalize().ok();
        let mut places = Vec::from_iter(std::path::absolute(dir).ok().into_iter().chain(real.clone()));
        places.dedup();
        let mut sources = if direction == Direction::ReceiveOnly { Vec::new() } else { places.clone() };
        if let Scope::Partner(other) = scope {
            places.push(other.to_owned());
            sources.push(other.to_owned());
        }
        Self { dir, home, scope, direction, real, places, sources }
    }

    /// The error continues a sentence about `rule`.
    pub(super) fn lines(&self, rule: &Given) -> Result<Vec<Line>, String> {
        if rule.includes_git() {
            return Ok(vec![Line::Own(rule.text.clone())]);
        }
        let invalid = |why| format!("is invalid: {why}");
        checked(&rule.text).map_err(invalid)?;
        let text = trimmed(&rule.text);
        if rule.syntax == Syntax::Git || text.starts_with('!') {
            let line = anchored(text, self.dir, self.home).map_err(|refusal| self.advise_negation(text, refusal))?;
            return Ok(vec![Line::Own(line)]);
        }
        if let Some(pattern) = text.strip_prefix("+ ") {
            return Err(format!("is an inclusion of rsync: write !{pattern} after the rules that it overrides"));
        }
        let mut lines = Vec::new();
        match exclusions::without_sign(text) {
            Some(pattern) => {
                checked(&pattern).map_err(invalid)?;
                lines.push(Line::Own(text.to_owned()));
                lines.extend(self.exclusion(&pattern)?.iter().map(|line| Line::Added(line.text().to_owned())));
            }
            None => lines = self.exclusion(text)?,
        }
        // On a command line, restic and rsync both keep the spaces at the end.
        if let Some(start) = rule.text.strip_suffix(' ')
            && text != rule.text
        {
            let spaced = self.exclusion(&format!("{start}\\ "))?;
            lines.extend(spaced.iter().map(|line| Line::Added(line.text().to_owned())));
        }
        Ok(lines)
    }

    /// Returns the lines for the rest of `pattern`, if it begins with the name of a source.
    pub(super) fn below_source(&self, pattern: &str) -> Vec<String> {
        self.sources.iter().flat_map(|source| exclusions::below_spelled_source(pattern, source)).collect()
    }

    /// A negation gets no added line. If its wildcards lead into the directory, returns the spelling that works.
    fn advise_negation(&self, rule: &str, refusal: Refusal) -> String {
        if let Refusal::Outside(_) = refusal
            && let Some(pattern) = rule.strip_prefix('!')
            && let Ok(Some(path)) = absolute_path(pattern, self.home)
            && let Some(line) = self.lines_below(&path.to_string_lossy()).first()
        {
            return format!("is a negation, which starts at the top of the source: write !{line}");
        }
        refusal.into_text()
    }

    fn exclusion(&self, pattern: &str) -> Result<Vec<Line>, String> {
        let path = absolute_path(pattern, self.home).map_err(Refusal::into_text)?;
        if let Some(variable) = exclusions::variable(below_home(pattern).unwrap_or(pattern)) {
            return Err(format!("is not expanded: write the value of {variable}, or \\{variable} for that name"));
        }
        let mut added = path.map_or_default(|path| self.lines_below(&path.to_string_lossy()));
        let own = match anchored(pattern, self.dir, self.home) {
            Ok(line) => Some(line),
            // The pattern can still match below one of the sources.
            Err(Refusal::Outside(_)) if !added.is_empty() || self.scope == Scope::UnknownPartner => {
                pattern.starts_with('/').then(|| pattern.to_owned())
            }
            Err(refusal) => return Err(refusal.into_text()),
        };
        if own.as_deref() == Some(pattern) {
            if added.is_empty() {
                self.check_anchor(pattern)?;
            }
            added.extend(exclusions::further_lines(pattern, &self.sources));
        }
        let mut lines = Vec::from_iter(own.map(Line::Own));
        for text in added {
            if lines.iter().all(|line| line.text() != text) {
                lines.push(Line::Added(text));
            }
        }
        Ok(lines)
    }

    /// Refuses `/ada/.ssh` for a backup of `ada` if it can match nothing. `rsync /home/ada DEST` reads it as `/.ssh`.
    fn check_anchor(&self, pattern: &str) -> Result<(), String> {
        if self.direction == Direction::SendOnly
            && let Some(relative) = pattern.strip_prefix('/')
            && let Some((first, _)) = relative.split_once('/')
            && let Some(line) = self.below_source(relative).first()
            && !self.dir.join(first).exists()
        {
            return Err(format!(
                "begins with the name of the source: write {line}, or pass it to --ignore for a directory of that name"
            ));
        }
        Ok(())
    }

    /// Returns the lines for what the absolute `pattern` matches in any of the sources.
    fn lines_below(&self, pattern: &str) -> Vec<String> {
        let mut lines: Vec<_> = self.places.iter().flat_map(|at| exclusions::lines_below(pattern, at)).collect();
        if let Some(real) = &self.real
            && let Some(resolved) = exclusions::with_real_start(pattern, real)
        {
            lines.extend(exclusions::lines_below(&resolved, real));
        }
        lines
    }
}

fn below_home(pattern: &str) -> Option<&str> {
    let (first, rest) = pattern.split_once('/')?;
    matches!(first, "~" | "$HOME" | "${HOME}").then(|| rest.trim_start_matches('/'))
}

/// Returns `pattern` as a path on this machine, unless it is relative.
fn absolute_path(pattern: &str, home: Option<&Path>) -> Result<Option<PathBuf>, Refusal> {
    if let Some(rest) = below_home(pattern) {
        let home = home.ok_or_else(|| Refusal::Other("needs a home directory: set HOME".to_owned()))?;
        return Ok(Some(home.join(rest)));
    }
    let is_name = |name: &str| name.chars().all(|char| char.is_ascii_alphanumeric() || "_-{}".contains(char));
    match pattern.split_once('/') {
        Some(("", _)) => Ok(Some(PathBuf::from(pattern))),
        Some((first, rest)) if !rest.is_empty() && first.strip_prefix(['~', '$']).is_some_and(is_name) => {
            let why = format!("is not expanded: write the whole path, or \\{pattern} for a directory of that name");
            Err(Refusal::Other(why))
        }
        Some(_) | None => Ok(None),
    }
}

/// Turns a path on this machine into a rule for `dir`.
fn anchored(rule: &str, dir: &Path, home: Option<&Path>) -> Result<String, Refusal> {
    let (sign, pattern) = rule.split_at(usize::from(rule.starts_with('!')));
    let Some(path) = absolute_path(pattern, home)? else { return Ok(rule.to_owned()) };
    let is_from_top = pattern.starts_with('/');
    let shown = dir.display();
    let relative = pattern.trim_start_matches('/');
    let absolute = std::path::absolute(dir).ok();
    let real = dir.canonicalize().ok();
    let is_dir = |at: &&Path| absolute.as_deref() == Some(*at) || (real.is_some() && at.canonicalize().ok() == real);
    let Some(top) = path.ancestors().filter(is_dir).last() else {
        // `/target` and `/var/cache` are also rules for the top of `dir`.
        let mut names = relative.split_terminator('/');
        let is_path = |(first, second): &(&str, &str)| {
            Path::new("/").join(first).join(second).exists() && !dir.join(first).exists()
        };
        return match names.next().zip(names.next()).filter(is_path) {
            _ if !is_from_top => Err(Refusal::Outside(format!("is outside {shown}: remove it"))),
            Some(_) => Err(Refusal::Outside(format!(
                "is outside {shown}: remove it, or write {sign}{relative} for a path below {shown}"
            ))),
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
        None => Err(Refusal::Other(format!("names all of {shown}: remove it"))),
        Some(_) if has_twin => {
            Err(Refusal::Other(format!("has two meanings in {shown}: write {anchored} or {sign}{relative}")))
        }
        Some(_) if inside.components().any(|name| name == Component::ParentDir) => {
            Err(Refusal::Other("matches nothing: write it without ..".to_owned()))
        }
        Some(_) => Ok(anchored),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_on_this_machine_becomes_a_rule_or_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("docs");
        let home = home.path();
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
        assert!(convert("@/docs/key").unwrap_err().into_text().contains("two meanings"));
    }
}
