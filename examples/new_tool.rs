//! A new tool from what netbelt's tools share: framing, time-outs and errors. It sends one request, and prints the reply.
//!
//!     cargo run --bin tcp-echo -- serve --listen 127.0.0.1:7000 --frame length &
//!     cargo run --example new_tool -- 127.0.0.1:7000 hello --json
//!
//! In a crate of your own, this file is `src/main.rs`. It needs netbelt, clap, serde_json, tokio, tokio-util and futures-util:
//! docs/library.md has the commands. Its test is tests/cli/library/new_tool.rs.

use std::process::ExitCode;

use futures_util::{SinkExt, StreamExt};
use netbelt::codec::{self, FrameCodec, Framing};
use netbelt::tool::{self, Common, Failure, Kind, Output, Tool};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::{Duration, Instant, timeout_at};
use tokio_util::codec::Framed;

/// Framing: each message starts with its length, and has at most 1 MiB. `Framing::Lines` would end it with a newline instead.
const FRAMES: FrameCodec = FrameCodec::new(Framing::Length, 1 << 20);

/// Send one request, and print the reply
#[derive(clap::Parser)]
#[command(name = Args::NAME, version)]
struct Args {
    /// Address of the server
    #[arg(value_name = "HOST:PORT", value_parser = tool::address)]
    addr: String,
    /// Text of the request
    text: String,
    /// Time limit for the connection and the reply together
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = tool::duration)]
    timeout: Duration,
    #[command(flatten)]
    common: Common, // --json, -v, -q, --color
}

/// Errors: `tool::main` prints a `Failure` to stderr, and with `--json` also as a JSON line. Its `Kind` selects the exit code.
/// A remedy is appended to the message, so it starts with its own separator.
fn main() -> ExitCode {
    tool::main::<Args>()
}

impl Tool for Args {
    const NAME: &'static str = "new-tool";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        // Time-outs: one deadline covers all steps, so a server that sends a byte now and then cannot extend it.
        let deadline = Instant::now() + self.timeout;
        let socket = tool::connect(&self.addr, self.timeout).await?; // exit code 3 if it is refused
        let late = |_| {
            let message = format!("no reply within {:?}", self.timeout);
            Err(Failure::new(Kind::Deadline, message).remedy(". Increase --timeout if the server is slow")) // 124
        };
        let reply = timeout_at(deadline, request(socket, &self.text)).await.unwrap_or_else(late);
        let reply = reply.map_err(|failure| failure.context(&self.addr))?;

        let event = json!({ "event": "reply", "addr": self.addr, "text": reply });
        output.result(&event, || tool::escaped(&reply).into_owned())
    }
}

/// Sends one frame, and returns the text of the next frame. Each failure has the exit code 5.
async fn request(socket: TcpStream, text: &str) -> Result<String, Failure> {
    let failed = |error: codec::Error| match error {
        codec::Error::Frame(_) => {
            Failure::of(Kind::Peer, error).remedy(". Check that the server sends length prefixes")
        }
        _ => Failure::of(Kind::Closed, error).context("the connection failed"),
    };
    let mut server = Framed::new(socket, FRAMES);
    server.send(text).await.map_err(failed)?;
    let Some(frame) = server.next().await.transpose().map_err(failed)? else {
        return Err(Failure::new(Kind::Closed, "the server closed the connection without a reply"));
    };
    String::from_utf8(frame.into()).map_err(|error| Failure::of(Kind::Peer, error).context("the reply is not text"))
}
