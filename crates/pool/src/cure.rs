//! The options that cure a refusal. The tool shows the user's own command with each of them.

/// A change of the command line that leaves the user's command as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cure {
    /// The case in which this change is right.
    pub purpose: &'static str,
    pub options: &'static [&'static str],
    /// A command that the input must pass first.
    pub filter: Option<&'static str>,
}

impl Cure {
    pub const BASH: Self = Self::new("for bash", &["--shell=bash"]);
    pub(crate) const NULL: Self = Self::new("if the jobs end with NUL", &["-0"]);

    pub const fn new(purpose: &'static str, options: &'static [&'static str]) -> Self {
        Self { purpose, options, filter: None }
    }

    pub(crate) const fn behind(self, filter: &'static str) -> Self {
        Self { filter: Some(filter), ..self }
    }
}

/// An error with its cures.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Curable {
    message: String,
    pub cures: Vec<Cure>,
}

impl Curable {
    pub fn new(message: impl Into<String>, cures: &[Cure]) -> Self {
        Self { message: message.into(), cures: cures.to_vec() }
    }
}
