//! The address of a queue on NATS. It needs no feature, so that a build without NATS has the same command line.

use std::fmt;

/// Maximum length of the name of a queue or a run. Names become parts of subjects and of the server's file names.
pub const MAX_NAME_BYTES: usize = 64;

#[derive(Clone, PartialEq, Eq)]
pub struct QueueUrl {
    /// The addresses without credentials, such as `nats://a:4222,b:4222`.
    pub server: String,
    /// A user and a password, or a token without a password.
    pub login: Option<(String, Option<String>)>,
    pub name: String,
    /// The environment variable that has the URL, if it has a login.
    pub secret_variable: Option<String>,
}

/// Prints the URL without credentials.
impl fmt::Display for QueueUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.server, self.name)
    }
}

impl fmt::Debug for QueueUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
