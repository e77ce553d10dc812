//! The questions, warnings and refusals when two directories meet for the first time.

use std::io::{self, BufRead, IsTerminal, Write};
use std::sync::Arc;

use netbelt_base::helpers::counted;
use netbelt_base::stdio;
use netbelt_cli::Output;
use rustix::termios::{QueueSelector, tcflush};
use serde_json::json;

use super::args::Run;
use crate::peer::compare::{Action, Direction, Where};
use crate::peer::with::{Answer, Meeting, Preference, Target, Terms};

const MAX_LISTED: usize = 20;

pub(super) struct FirstMeeting {
    dir: String,
    target: String,
    direction: Direction,
    preference: Option<Preference>,
    output: Output,
}

impl FirstMeeting {
    pub(super) fn of(run: &Run, target: &Target, output: &Output) -> Self {
        let dir = run.dir.display().to_string();
        let target = target.to_string();
        Self { dir, target, direction: run.direction(), preference: run.prefer.map(Into::into), output: output.clone() }
    }

    pub(super) fn terms(self) -> Terms {
        let is_interactive = self.preference.is_none()
            && io::stdin().is_terminal()
            && io::stderr().is_terminal()
            && netbelt_os::process::is_in_foreground();
        let preference = self.preference;
        let decide = move |meeting: &Meeting| if is_interactive { self.ask(meeting) } else { self.decide(meeting) };
        Terms { preference, is_interactive, decide: Arc::new(decide), progress: None }
    }

    /// Returns the reason why a script cannot go on without `--prefer`.
    pub(super) fn refusal(&self, meeting: &Meeting) -> Option<String> {
        let Self { dir, target, .. } = self;
        if self.preference.is_some() {
            None
        } else if meeting.has_differing_repositories() && meeting.differences(true).next().is_none() {
            Some(format!("{dir} and {target} have the same files, but different .git: add --ignore .git"))
        } else if meeting.has_differing_repositories() {
            Some(format!("{dir} and {target} are git repositories that differ: add --prefer here or --prefer there"))
        } else if self.direction == Direction::SendOnly && meeting.differences(false).next().is_some() {
            Some(format!(
                "{target} has files that {dir} would replace or delete: check the paths, and add --prefer here"
            ))
        } else {
            None
        }
    }

    fn decide(&self, meeting: &Meeting) -> Result<Answer, String> {
        if let Some(why) = self.refusal(meeting) {
            return Err(why + &self.list(meeting, meeting.mixes_git()));
        }
        if self.preference.is_none() && meeting.differences(false).next().is_some() {
            let fate = if meeting.is_mutual {
                "The older versions become conflict copies"
            } else {
                "restore --reverted brings back the versions of the mirror"
            };
            let message = format!("{}. {fate}:{}", self.headline(meeting, false), self.list(meeting, false));
            warn_always(&message, &self.output);
        }
        Ok(Answer { leaves_out_git: meeting.mixes_git(), preference: self.preference })
    }

    fn ask(&self, meeting: &Meeting) -> Result<Answer, String> {
        let leaves_out_git = if meeting.mixes_git() {
            choose(
                "Both sides have a .git, and they differ. Leave .git out? [Y/n]",
                &[("", true), ("yes", true)],
                "no",
            )?
        } else {
            let question = "A synchronised .git breaks if git runs on both sides. Leave .git out? [Y/n]";
            meeting.copies_git() && choose(question, &[("", true), ("yes", true), ("no", false)], "quit")?
        };
        if meeting.differences(leaves_out_git).next().is_none() {
            return Ok(Answer { leaves_out_git, preference: None });
        }
        let _ = writeln!(
            stdio::stderr(),
            "{}:{}",
            self.headline(meeting, leaves_out_git),
            self.list(meeting, leaves_out_git)
        );
        let preference = if meeting.is_mutual {
            let question =
                format!("Which versions win: [h]ere ({}), [t]here ({}), [n]ewer, or [q]uit?", self.dir, self.target);
            let [here, there] = [Where::Here, Where::There].map(Preference::Side);
            choose(&question, &[("here", here), ("there", there), ("newer", Preference::Newer)], "quit")?
        } else {
            choose("Continue? [y/N]", &[("yes", Preference::Newer)], "no")?
        };
        Ok(Answer { leaves_out_git, preference: Some(preference) })
    }

    fn headline(&self, meeting: &Meeting, leaves_out_git: bool) -> String {
        let paths = counted(meeting.differences(leaves_out_git).count() as u64, "path");
        format!("{} and {} differ in {paths}", self.dir, self.target)
    }

    fn list(&self, meeting: &Meeting, leaves_out_git: bool) -> String {
        let line = |Action { path, at, entry, is_loss, .. }: &Action| {
            let what = match entry {
                _ if !is_loss => "missing or deleted",
                _ if meeting.is_mutual => "older",
                Some(_) => "replace",
                None => "delete",
            };
            format!("\n  {what} in {}: {path}", if *at == Where::Here { &self.dir } else { &self.target })
        };
        let mut differences = meeting.differences(leaves_out_git);
        let lines: String = differences.by_ref().take(MAX_LISTED).map(line).collect();
        match differences.count() {
            0 => lines,
            more => format!("{lines}\n  and {more} more, which once --dry-run lists"),
        }
    }
}

/// Prints a warning that `-q` does not hide. A closed output must not stop the synchronisation.
pub(super) fn warn_always(message: &str, output: &Output) {
    let log = Output::new(false).beside(false);
    let _ = log.line(&netbelt_cli::journal::warning(&format!("sync-peer: warning: {message}")));
    if output.is_json() {
        let _ = output.line(&json!({ "event": "warning", "message": message }).to_string());
    }
}

/// Asks until the user types the start of an answer. Fails after `cancel`, and after an empty line unless that is an answer.
fn choose<T: Copy>(question: &str, answers: &[(&str, T)], cancel: &str) -> Result<T, String> {
    let _ = tcflush(io::stdin(), QueueSelector::IFlush); // a line that was typed ahead is no answer
    loop {
        let _ = write!(stdio::stderr(), "{question} ");
        let typed = stdio::stdin()
            .lines()
            .next()
            .and_then(Result::ok)
            .map_or(cancel.to_owned(), |line| line.trim().to_lowercase());
        match answers.iter().find(|(word, _)| word.starts_with(&typed) && word.is_empty() == typed.is_empty()) {
            Some((_, answer)) => return Ok(*answer),
            None if cancel.starts_with(&typed) => return Err("cancelled: nothing was changed".to_owned()),
            None => {}
        }
    }
}
