//! The options that add ignore rules.

use clap::Args;

use crate::folder::IgnoreRules;

#[derive(Clone, Debug, Args)]
pub(super) struct IgnoreOptions {
    /// Ignore matching files on both sides; repeatable. A two-way sync also adds the rule to .syncignore
    #[arg(long, value_name = "RULE", value_parser = rule)]
    ignore: Vec<String>,
    /// Ignore what the .gitignore files ignore, like --ignore with the line '#include .gitignore'
    #[arg(long)]
    gitignore: bool,
    /// Back up matching files although a file with rules ignores them; repeatable. --ignore takes precedence
    #[arg(long, value_name = "RULE", value_parser = rule, requires = "send_only")]
    include: Vec<String>,
}

impl IgnoreOptions {
    /// Returns the lines to pin.
    pub(super) fn lines(&self) -> Vec<String> {
        let include = self.gitignore.then(|| IgnoreRules::INCLUDE_GIT.to_owned());
        let forced = self.include.iter().map(|rule| format!("{}{rule}", IgnoreRules::FORCE));
        include.into_iter().chain(self.ignore.iter().cloned()).chain(forced).collect()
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
