//! The parts of a chapter. In their scripts, `; ` separates lines.

use serde::Serialize;

use crate::play::goal::Goal;

pub(super) struct Chapter {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// The chapter's line in the overview.
    pub(super) summary: &'static str,
    pub(super) protocol: &'static str,
    pub(super) steps: &'static [Step],
    pub(super) task: Task,
}

pub(super) struct Step {
    /// The end of the step's link. Steps without a name are numbered, so an inserted step needs one to keep released links valid.
    pub(super) name: Option<&'static str>,
    pub(super) title: &'static str,
    pub(super) text: &'static str,
    /// The hidden start of a new run. Without it, the step continues the previous one.
    pub(super) preparation: Option<&'static str>,
    /// What the step plays, and with `expect` what its text claims.
    pub(super) lines: &'static str,
    pub(super) focus: Option<Focus>,
}

/// The details that a step shows without a click.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Focus {
    Node(usize),
    /// The oldest message with this sign.
    Sign(&'static str),
}

pub(super) struct Task {
    pub(super) title: &'static str,
    pub(super) text: &'static str,
    pub(super) hint: &'static str,
    pub(super) preparation: &'static str,
    /// The commands that have a button.
    pub(super) buttons: &'static str,
    /// The time that the button Wait lets pass.
    pub(super) wait_ms: u64,
    pub(super) goal: Goal,
    /// Replaces the text when the task is solved.
    pub(super) moral: &'static str,
    /// Does the same with real processes.
    pub(super) command: &'static str,
}

impl Step {
    pub(super) const fn new(title: &'static str, text: &'static str, lines: &'static str) -> Self {
        Self { name: None, title, text, preparation: None, lines, focus: None }
    }

    pub(super) const fn named(self, name: &'static str) -> Self {
        Self { name: Some(name), ..self }
    }

    pub(super) const fn after(self, preparation: &'static str) -> Self {
        Self { preparation: Some(preparation), ..self }
    }

    pub(super) const fn showing(self, focus: Focus) -> Self {
        Self { focus: Some(focus), ..self }
    }
}
