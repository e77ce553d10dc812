//! The rules of `--ignore`, `--exclude` and `--exclude-file`, as the user wrote them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::Path;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use netbelt_base::text;

use crate::folder::IgnoreRules;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Git,
    /// That of git, restic and rsync.
    Exclusion,
}

#[derive(Clone, Debug)]
pub(super) struct Given {
    pub(super) text: String,
    pub(super) syntax: Syntax,
    /// `FILE:LINE`, for a rule from a file.
    origin: Option<String>,
}

impl Given {
    pub(super) fn of_git(text: &str) -> Self {
        Self { text: text.to_owned(), syntax: Syntax::Git, origin: None }
    }

    /// Returns true for the line of a file that stands for `--gitignore`.
    pub(super) fn includes_git(&self) -> bool {
        self.origin.is_some() && self.text == IgnoreRules::INCLUDE_GIT
    }
}

/// The subject of a sentence about the rule.
impl fmt::Display for Given {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        write!(f, "the rule '{}'", self.text)
    }
}

/// `--ignore` and `--exclude`, in their common order, because the last match decides. clap's derive would lose that order.
#[derive(Clone, Debug)]
pub(super) struct CommandLine {
    pub(super) rules: Vec<Given>,
}

impl Args for CommandLine {
    fn augment_args(command: Command) -> Command {
        let option = |name: &'static str, summary: &'static str, details: &str| {
            let option = Arg::new(name).long(name).value_name("RULE").value_parser(checked).action(ArgAction::Append);
            option.help(summary).long_help(format!("{summary}\n\n{details}"))
        };
        let ignore = option(
            "ignore",
            "Ignore matching files on both sides; repeatable. A two-way sync also adds the rule to .syncignore",
            "The rule is a line of .gitignore, or the absolute path of something in DIR, which can start with ~/.",
        );
        let exclude = option(
            "exclude",
            "Like --ignore, and also leave out what restic and rsync exclude by this rule; repeatable",
            "a/b matches at any depth, /home/*/.ssh also matches absolute paths, and '- a' excludes a. \
             '+ a' and variables such as $USER are refused.",
        );
        command.arg(ignore).arg(exclude)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for CommandLine {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut by_position = BTreeMap::new();
        for (name, syntax) in [("ignore", Syntax::Git), ("exclude", Syntax::Exclusion)] {
            let texts = matches.get_many::<String>(name).into_iter().flatten();
            let rules = texts.map(|text| Given { text: text.clone(), syntax, origin: None });
            by_position.extend(matches.indices_of(name).into_iter().flatten().zip(rules));
        }
        Ok(Self { rules: by_position.into_values().collect() })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Turns `--exclude '- a'` into one word. If clap allowed any hyphen there, an unset variable would make a rule of the next option.
pub(in crate::tool) fn join_signed_rules(arguments: Vec<OsString>) -> Vec<OsString> {
    let mut joined: Vec<OsString> = Vec::new();
    for word in arguments {
        match joined.last_mut() {
            Some(option)
                if (option == "--exclude" || option == "--ignore") && word.as_encoded_bytes().starts_with(b"- ") =>
            {
                option.push("=");
                option.push(word);
            }
            Some(_) | None => joined.push(word),
        }
    }
    joined
}

/// Returns the rules in the `text` of the file at `path`.
pub(super) fn rules_in(text: &[u8], path: &Path) -> Result<Vec<Given>, String> {
    let mut rules = Vec::new();
    for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
        let mut line = line.trim_ascii_start().to_vec();
        text::trim_returns(&mut line, number).map_err(|error| error.to_string())?;
        if line.is_empty() || (line.starts_with(b"#") && line != IgnoreRules::INCLUDE_GIT.as_bytes()) {
            continue;
        }
        let line = str::from_utf8(&line).map_err(|_| format!("line {number} is not UTF-8"))?;
        // rsync skips such a line as a comment, and git reads a name.
        let syntax = if line.starts_with(';') { Syntax::Git } else { Syntax::Exclusion };
        let origin = Some(format!("{}:{number}", path.display()));
        rules.push(Given { text: trimmed(line).to_owned(), syntax, origin });
    }
    Ok(rules)
}

/// Rejects a rule that would silently ignore nothing.
pub(super) fn checked(text: &str) -> Result<String, &'static str> {
    match text.trim_prefix('!') {
        pattern if pattern.trim().is_empty() => Err("the rule is empty, perhaps because a variable is not set"),
        pattern if pattern.contains(['\n', '\r']) => Err("a rule has one line: repeat the option"),
        pattern if pattern.starts_with("./") || pattern.starts_with("../") => {
            Err("a rule cannot start with ./ or ../: write /NAME for NAME at the top of the directory")
        }
        _ if text.starts_with('#') => Err("# starts a comment: write \\# for a name that starts with it"),
        _ => Ok(text.to_owned()),
    }
}

/// Removes the spaces at the end that git ignores.
pub(super) fn trimmed(rule: &str) -> &str {
    if rule.ends_with("\\ ") { rule } else { rule.trim_end_matches(' ') }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_has_a_rule_on_each_line_that_is_no_comment() {
        let rules = rules_in(b"*.o\r\n\n # caf\xe9\n  key \n!a.o", Path::new("list")).unwrap();
        assert_eq!(Vec::from_iter(rules.iter().map(|rule| &rule.text)), ["*.o", "key", "!a.o"]);
        assert_eq!(rules[1].to_string(), "list:4: the rule 'key'");
    }
}
