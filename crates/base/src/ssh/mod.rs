//! Starts a tool's agent on another machine, through the user's ssh and with its configuration.
//!
//! - `process` wraps one ssh process;
//! - `login` chooses its options, starts the agent, and explains failures;
//! - `prompt` ends an unfinished login;
//! - `program` finds the agent on the host, and `binary` copies this program to a host that lacks it.

mod binary;
mod login;
mod process;
mod program;
mod prompt;

pub use binary::Binary;
pub use login::{Agent, Error, LOGIN_TIMEOUT, Login, SSH_FAILED, first_message};
pub use process::{Exit, MAX_LINE, OnStderr, Output, ReadError, Ssh};
pub use program::Program;
