//! A TCP echo server and its client. `tcp-echo` with `--frame lines` can replace either side.
//!
//!     cargo run --example echo serve 127.0.0.1:7000
//!     cargo run --example echo send 127.0.0.1:7000 hello world
#![expect(clippy::print_stdout, reason = "the example shows its result")]

use anyhow::{Context, Result, bail};
use futures_util::{SinkExt, StreamExt};
use netbelt::codec::{FrameCodec, Framing};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Duration, timeout};
use tokio_util::codec::Framed;

/// TCP is a byte stream: a read can return half a message, or three. The codec cuts it into lines of at most 1024 bytes.
const LINES: FrameCodec = FrameCodec::new(Framing::Lines, 1024);
/// A peer that loses power sends no error, so every wait for a peer needs a limit.
const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match std::env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [mode, addr] if mode == "serve" => serve(addr).await,
        [mode, addr, lines @ ..] if mode == "send" => timeout(TIMEOUT, send(addr, lines)).await.context("no reply")?,
        _ => bail!("usage: echo serve HOST:PORT | send HOST:PORT LINE..."),
    }
}

async fn serve(addr: &str) -> Result<()> {
    let listener = TcpListener::bind(addr).await.with_context(|| format!("cannot listen on {addr}"))?;
    println!("ready on {}", listener.local_addr()?);
    loop {
        let (socket, peer) = listener.accept().await?; // fails without file descriptors; a real server pauses and retries
        // Each client gets a task, so a slow client delays no other, and an error ends only its own connection.
        tokio::spawn(async move { echo(socket).await.unwrap_or_else(|error| eprintln!("{peer}: {error:#}")) });
    }
}

async fn echo(socket: TcpStream) -> Result<()> {
    let mut client = Framed::new(socket, LINES);
    // `None` is the normal end: the client has closed its side. A reset or an overlong line is a `codec::Error` in `line`.
    while let Some(line) = timeout(TIMEOUT, client.next()).await.context("the client is idle")? {
        // `send` waits while the socket's buffer is full (backpressure). The first `?` is for the timeout, the second for the write.
        timeout(TIMEOUT, client.send(line?)).await.context("the client does not read")??;
    }
    Ok(()) // dropping `client` closes the connection
}

async fn send(addr: &str, lines: &[String]) -> Result<()> {
    let socket = TcpStream::connect(addr).await.with_context(|| format!("cannot connect to {addr}"))?;
    let mut server = Framed::new(socket, LINES);
    for line in lines {
        server.send(line).await?;
        let reply = server.next().await.context("the server closed the connection")??;
        println!("{}", String::from_utf8_lossy(&reply));
    }
    Ok(())
}

// tcp-echo adds, in crates/echo/src: a connection limit and a graceful shutdown (server.rs), a thread for each core (workers.rs), an echo
// without copies (connection.rs), and injected faults (pump.rs).
