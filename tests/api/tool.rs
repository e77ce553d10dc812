//! The promise of `netbelt::tool`. Delete this file when `released/` has its items.

use std::borrow::Cow;
use std::process::ExitCode;

use netbelt::tool::{self, Failure, Output, Tool};

use crate::prelude::*;

/// Has only the documented items of the trait.
#[derive(clap::Parser)]
struct User;

impl Tool for User {
    const NAME: &'static str = "user";

    fn common(&self) -> &tool::Common {
        any()
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        output.result(&1, String::new)
    }
}

const _: fn() -> ExitCode = tool::main::<User>;
const _: fn(&str) -> Result<String, String> = tool::address;
const _: fn(&str) -> Result<Duration, String> = tool::duration;
const _: fn(&str) -> Cow<'_, str> = tool::escaped;

fn connect(addr: &str, timeout: Duration) -> impl Send + Future<Output = Result<tokio::net::TcpStream, Failure>> {
    tool::connect(addr, timeout)
}

/// `released/` covers these two types.
fn released(kind: tool::Kind, common: tool::Common) -> (cli::Kind, cli::Common) {
    (kind, common)
}

fn output(output: Output) -> impl Auto + Clone + Debug {
    output
}

fn failure(
    error: impl std::error::Error + Send + Sync + 'static,
    message: impl Into<String>,
    context: impl Into<String>,
    remedy: impl AsRef<str>,
) -> impl Auto + Debug + Display {
    let kind: tool::Kind = Failure::of(tool::Kind::Peer, error).kind;
    Failure::new(kind, message).context(context).remedy(remedy)
}
