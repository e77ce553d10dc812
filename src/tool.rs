//! A tool of your own, with netbelt's options, time-outs, messages and exit codes.
//!
//! Derive `clap::Parser` for the arguments, implement [`Tool`] for them, and call [`main`]. [`codec`](netbelt_base::codec) has the framing, and
//! `examples/new_tool.rs` is a whole tool.
//!
//! - [`address`] and [`duration`] are parsers for clap's `value_parser`.
//! - [`connect`] has a time limit. Limit each later wait with `tokio::time`, and fail with [`Kind::Deadline`].
//! - [`Output::result`] prints text or a JSON line. Pass a peer's text through [`escaped`] before it reaches a terminal.
//! - A [`Failure`] ends the tool. Its message goes to stderr, and with `--json` also to stdout, as
//!   `{"event":"error","kind":"refused","message":".."}`. `?` converts an `io::Error` into one with [`Kind::Local`], and
//!   gives an error of the store's [`client`](crate::client) the exit code of `raft-ctl`.
//!
//! | exit code | meaning | [`Kind`] |
//! |---|---|---|
//! | 1 | the answer is no | `No` |
//! | 2 | wrong command line | `Usage` |
//! | 3 | cannot reach the peer | `Refused`, `Unreachable`, `NameNotFound`, `NoLeader` |
//! | 5 | the peer broke the protocol, or rejected the request | `Peer`, `Closed` |
//! | 6 | trouble on this machine | `Local` |
//! | 124 | timed out | `Deadline` |

#[doc(inline)]
pub use netbelt_base::escape::escaped;
#[doc(inline)]
pub use netbelt_cli::address::address;
#[doc(inline)]
pub use netbelt_cli::args::duration;
#[doc(inline)]
pub use netbelt_cli::helpers::connect;
#[doc(inline)]
pub use netbelt_cli::{Common, Failure, Kind, Output, Tool, main_as_task as main};
