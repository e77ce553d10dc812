//! Turns the commands of a page into a shell script. The script runs every command unchanged, and adds only waits.

use std::fmt::Write as _;

use regex::Regex;

/// A condition that the script polls, because it types faster than a reader. Patterns are extended regular expressions, and line breaks
/// count as spaces.
#[derive(Clone, Copy)]
pub(super) enum Until {
    /// The output since the start of the command matches the pattern.
    Printed(&'static str),
    /// The output of a [`QUERY`] matches the pattern.
    Reports(&'static str, &'static str),
    /// The latest background job has ended.
    JobEnded,
}

#[derive(Clone, Copy)]
pub(super) enum Pace<'a> {
    /// The reader waits for ready lines, and for each condition after the one command that ends with its text.
    Typed(&'a [(&'a str, Until)]),
    /// The reader waits for nothing.
    Pasted,
}

/// The commands that a wait may run. None of them changes anything.
const QUERY: &str =
    r"^(curl|ls|raft-ctl status|raft-ctl members|bully-elect status|belt-view --once)( [a-z0-9][a-z0-9.:/-]*)?$";

const FUNCTIONS: &str = r#"
printed() { tail -c +$((output_start + 1)) "$OUT"; }
reports() { "${@:2}" 2>&1 | tr '\n' ' ' | grep -Eq "$1"; }
has_ended() { ! kill -0 "$1" 2>/dev/null; }
poll() {
    SECONDS=0
    until "$@"; do
        [ $SECONDS -lt "$WAIT_SECONDS" ] || { echo "waited in vain for: $*"; exit 1; }
        sleep .1
    done
}
"#;

impl Until {
    fn condition(self) -> String {
        let reports = |query: &str, pattern: &str| format!("reports '{}' {query}", pattern.replace('\'', r"'\''"));
        match self {
            Self::Printed(pattern) => reports("printed", pattern),
            Self::Reports(query, pattern) => {
                assert!(Regex::new(QUERY).unwrap().is_match(query), "{query} may act: put it on the page");
                reports(query, pattern)
            }
            Self::JobEnded => "has_ended $!".to_owned(),
        }
    }
}

/// A command of a page, with its here-document, and the output that the page shows.
#[derive(Debug)]
pub(super) struct Step {
    command: String,
    pub(super) shown: Vec<String>,
}

impl Step {
    /// Returns the wait that is the same on all pages.
    fn usual_wait(&self) -> Option<Until> {
        if self.command.ends_with('&') && self.shown.iter().any(|line| line.contains("ready on")) {
            return Some(Until::Printed("ready on"));
        }
        ["kill $!", "kill -9 $!"].contains(&self.command.as_str()).then_some(Until::JobEnded)
    }
}

pub(super) fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut is_transcript = false;
    for line in page.lines() {
        let Some(line) = line.strip_prefix("    ").map(str::trim_start) else {
            is_transcript &= line.is_empty();
            continue;
        };
        if let Some(command) = line.strip_prefix("$ ") {
            is_transcript = true;
            steps.push(Step { command: command.to_owned(), shown: Vec::new() });
        } else if let Some(step) = steps.last_mut()
            && is_transcript
        {
            if step.command.contains("<<'END'") && !step.command.ends_with("\nEND") {
                step.command.extend(["\n", line]);
            } else {
                step.shown.push(line.to_owned());
            }
        }
    }
    steps
}

pub(super) fn script(steps: &[Step], pace: Pace<'_>) -> String {
    let waits = if let Pace::Typed(waits) = pace { waits } else { &[] };
    for (end, _) in waits {
        assert_eq!(steps.iter().filter(|step| step.command.ends_with(end)).count(), 1, "commands that end with {end}");
    }
    let job_number = Regex::new("(kill|wait|fg) .*%[0-9]").unwrap();
    let mut script = FUNCTIONS.to_owned();
    for step in steps {
        let command = &step.command;
        assert!(!job_number.is_match(command), "{command}: the reader's shell may have other jobs, so use $!");
        writeln!(script, "output_start=$(wc -c <\"$OUT\")\n{command}").unwrap();
        // A command may fail only if the page shows the result, or describes it in a comment.
        if step.shown.is_empty() && !command.contains("  # ") {
            script += "[ $? = 0 ] || exit 1\n";
        }
        if command.rsplit("&& ").next().unwrap().starts_with("dht-get ") {
            script += "echo\n"; // dht-get ends its line only on a terminal
        }
        let own = waits.iter().filter(|(end, _)| command.ends_with(end)).map(|(_, until)| *until);
        let usual = if matches!(pace, Pace::Typed(_)) { step.usual_wait() } else { None };
        for until in usual.into_iter().chain(own) {
            writeln!(script, "poll {}", until.condition()).unwrap();
        }
    }
    script + "exit 0\n"
}

#[test]
#[should_panic = "may act"]
fn wait_that_acts_is_rejected() {
    script(&steps("    $ true"), Pace::Typed(&[("true", Until::Reports("raft-ctl members remove n3", "removed"))]));
}

#[test]
#[should_panic = "may have other jobs"]
fn job_number_is_rejected() {
    script(&steps("    $ kill %1"), Pace::Pasted);
}
