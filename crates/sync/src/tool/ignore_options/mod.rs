//! The options that add ignore rules.
//!
//! `given` has the rules as the user wrote them, and `translate` turns one into lines of `.gitignore`.

mod given;
mod translate;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
pub(super) use given::join_signed_rules;
use given::{CommandLine, Given, Syntax};
use netbelt_base::{escape, text};
use netbelt_cli::Failure;
pub(super) use translate::Scope;
use translate::{Line, Translator};

use crate::folder::{IgnoreRules, Skip};
use crate::peer::add_rules::check_lines;
use crate::peer::compare::Direction;
use crate::tool::remedies::of_sync;

/// The limit for all files of `--exclude-file` together.
const MAX_FILE_BYTES: usize = 256 << 10;
/// The limit for the translated rules as JSON, which must fit into one message.
const MAX_MESSAGE_BYTES: usize = 900 << 10;

#[derive(Clone, Debug, Args)]
pub(super) struct IgnoreOptions {
    #[command(flatten)]
    command_line: CommandLine,
    /// Ignore what the .gitignore files ignore, like --ignore with the line '#include .gitignore'
    #[arg(long)]
    gitignore: bool,
    /// Back up matching files although a file with rules ignores them; repeatable. --ignore and --exclude take precedence
    #[arg(long, value_name = "RULE", value_parser = given::checked, requires = "send_only")]
    include: Vec<String>,
    /// Read a rule for --exclude from each line of this file; repeatable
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
    from_files: Vec<Vec<Given>>,
}

impl IgnoreOptions {
    /// Reads the files of `--exclude-file`. Call this only once, because they can be pipes.
    pub(super) fn with_files(&self) -> Result<Self, Failure> {
        let mut room = MAX_FILE_BYTES;
        let mut read = |path: &PathBuf| {
            let fail = |why: String| Failure::usage(format!("cannot use --exclude-file {}: {why}", path.display()));
            let text = text::read_file(path, MAX_FILE_BYTES).map_err(|error| fail(error.to_string()))?;
            room = room.checked_sub(text.len()).ok_or_else(|| fail("the rules exceed 256 KiB".to_owned()))?;
            given::rules_in(&text, path).map_err(fail)
        };
        Ok(Self { from_files: self.exclude_file.iter().map(&mut read).collect::<Result<_, _>>()?, ..self.clone() })
    }

    /// Returns the lines to pin for `dir`. The error names all rules that are refused.
    pub(super) fn lines(&self, dir: &Path, scope: Scope<'_>, direction: Direction) -> Result<Vec<String>, Failure> {
        let home = std::env::home_dir();
        let is_backup = direction == Direction::SendOnly;
        let translator = Translator::new(dir, home.as_deref(), scope, direction);
        let mut refusals = Vec::new();
        // The exclusions that begin with the name of the source.
        let mut below_source = BTreeSet::new();
        let mut translate = |rule: &Given| {
            let lines =
                translator.lines(rule).inspect_err(|why| refusals.push(format!("{rule} {why}"))).unwrap_or_default();
            if rule.syntax == Syntax::Git {
                return lines;
            }
            for line in &lines {
                match line.text().strip_prefix('!') {
                    // It would not bring back the files that such an exclusion matches at the top.
                    Some(pattern) if !below_source.is_empty() => {
                        if let Some(rest) = translator.below_source(pattern).first() {
                            refusals.push(format!(
                                "{rule} is a negation, which starts at the top of the source: write !{rest}, or !/{pattern} \
                                 for a directory of that name"
                            ));
                        }
                    }
                    None if !translator.below_source(line.text()).is_empty() => {
                        below_source.insert(line.text().to_owned());
                    }
                    Some(_) | None => {}
                }
            }
            lines
        };
        let flags = [
            (is_backup, IgnoreRules::BACKUP),
            (self.exclude_caches, Skip::Caches.line()),
            (self.one_file_system, Skip::Mounts.line()),
            (self.gitignore, IgnoreRules::INCLUDE_GIT),
        ];
        let mut lines: Vec<_> =
            flags.iter().filter(|(is_set, _)| *is_set).map(|(_, line)| Line::Own((*line).to_owned())).collect();
        for (path, rules) in self.exclude_file.iter().zip(&self.from_files) {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            let start = format!("{}{}", IgnoreRules::FROM, path.to_string_lossy().escape_debug());
            lines.extend(is_backup.then_some(Line::Own(start)));
            lines.extend(rules.iter().flat_map(&mut translate));
            lines.extend(is_backup.then(|| Line::Own(IgnoreRules::FROM.to_owned())));
        }
        lines.extend(self.command_line.rules.iter().flat_map(&mut translate));
        for rule in &self.include {
            for line in translate(&Given::of_git(rule)) {
                lines.push(Line::Own(format!("{}{}", IgnoreRules::FORCE, line.text())));
            }
        }
        if !refusals.is_empty() {
            let heading = if refusals.len() > 1 { "some rules cannot be used:\n  " } else { "" };
            return Err(Failure::usage(escape::harmless(&format!("{heading}{}", refusals.join("\n  ")))));
        }
        let own = lines.iter().filter(|line| matches!(line, Line::Own(text) if !below_source.contains(text)));
        check_lines(dir, &Vec::from_iter(own.map(|line| line.text().to_owned()))).map_err(of_sync)?;
        let lines = without_negated(&lines);
        if serde_json::to_vec(&lines).expect("strings are JSON").len() > MAX_MESSAGE_BYTES {
            return Err(Failure::usage("the rules are too long: use fewer, or start their paths with /"));
        }
        Ok(lines)
    }
}

/// Omits an added line if a later line is its negation. In `.syncignore`, it would count as missing, and be appended after that negation.
fn without_negated(lines: &[Line]) -> Vec<String> {
    let mut kept = Vec::new();
    let mut negated = BTreeSet::new();
    for line in lines.iter().rev() {
        negated.extend(line.text().strip_prefix('!'));
        if matches!(line, Line::Own(_)) || !negated.contains(line.text()) {
            kept.push(line.text().to_owned());
        }
    }
    kept.reverse();
    kept
}
