//! `tcp-echo send`.

use std::io::IsTerminal;
use std::time::Duration;

use bytes::Bytes;
use netbelt_base::backoff::Backoff;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::common::{Frame, Remote, for_stdout, max_frame, text_or_hex, unreachable};
use crate::NOTICE;
use crate::client::{Client, Delivered, DeliveryError, EchoError};
use crate::input::{self, InputError};
use crate::probe::may_pass;
use netbelt_base::codec;
use netbelt_cli::helpers::interrupted;
use netbelt_cli::measure::microseconds;
use netbelt_cli::signals::Signals;
use netbelt_cli::{Failure, Kind, OrFail, Output, args};
use netbelt_wire::defaults::RECONNECT;
use netbelt_wire::frame::Framing;

/// Send a message or stdin, and print the replies
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
        tcp-echo send 127.0.0.1:7000 hello\n  \
        tcp-echo send localhost:6379 PING --frame lines --no-echo\n  \
        tcp-echo send backup:9000 --no-echo <photos.tar\n  \
        tcp-echo send localhost:7000 ping --frame lines --count 3 --json\n  \
        tcp-echo send 127.0.0.1:7000 --check <picture.png >/dev/null\n  \
        tcp-echo send unix:/run/echo.sock hello\n\n\
        With --frame length, each line of stdin becomes a message. After the last message, send closes its half of the \
        connection, and prints what arrives until the server closes the connection or --timeout expires.")]
pub(super) struct Options {
    #[command(flatten)]
    remote: Remote,
    /// Text to send; words are joined by spaces [default: stdin]
    text: Vec<String>,
    /// How messages are separated; the server must use the same value
    #[arg(long, value_enum, default_value_t = Frame::Raw, value_name = "FRAME")]
    frame: Frame,
    /// Maximum size of a message with --frame lines or length
    #[arg(long, value_name = "SIZE", default_value = "1MiB", value_parser = max_frame)]
    max_frame: usize,
    /// Send the message this many times, each time after the previous reply
    #[arg(long, short = 'n', value_name = "N", default_value_t = 1, requires = "text", value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Time limit for connecting
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = args::duration)]
    connect_timeout: Duration,
    /// Maximum time without data while a reply is expected
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = args::duration)]
    timeout: Duration,
    /// Number of retries if the connection fails or the name does not exist yet
    #[arg(long, value_name = "N", default_value_t = 0)]
    retries: u32,
    /// Exit with code 1 if the replies differ from the data that was sent
    #[arg(long)]
    check: bool,
    /// Accept any reply or none, for a server that does not echo
    #[arg(long, conflicts_with_all = ["check", "count"])]
    no_echo: bool,
}

pub(super) async fn run(options: Options, output: &Output) -> Result<(), Failure> {
    options.remote.check()?;
    let message = message(&options)?;
    let mut signals = Signals::install()?;
    let stream = tokio::select! {
        stream = connect(&options) => stream?,
        signal = signals.stop() => return Err(interrupted(signal)),
    };
    let started = Instant::now();
    let framing = options.frame.framing();
    let mut client = Client::new(stream, framing, options.max_frame, options.timeout);
    let mut printer = Printer { output, framing, replies: 0, in_line: false, notice: None, has_timed_out: false };
    let exchange = async {
        match &message {
            Some(message) if options.no_echo => deliver_message(&options, message, &mut client, &mut printer).await,
            Some(message) => send_message(&options, message, &mut client, &mut printer).await,
            None => pipe(&options, &mut client, &mut printer).await,
        }
    };
    let signal = tokio::select! {
        ended = exchange => ended.map(|()| None)?,
        signal = signals.stop() => Some(signal),
    };

    let (sent, received) = (client.sent(), client.received());
    if output.is_json() {
        let seconds = (started.elapsed().as_secs_f64() * 1e6).round() / 1e6;
        let mut summary = json!({
            "event": "summary", "addr": options.remote.addr, "sent_bytes": sent.bytes, "received_bytes": received.bytes,
            "replies": printer.replies, "seconds": seconds, "interrupted": signal.is_some(),
        });
        if options.no_echo {
            summary["timed_out"] = json!(printer.has_timed_out);
        }
        output.line(&summary.to_string())?;
    }
    if let Some(signal) = signal {
        return Err(interrupted(signal));
    }
    if let Some(notice) = &printer.notice
        && sent != received
    {
        return Err(refused(&options.remote.addr, notice));
    }
    if options.check && (sent.bytes, sent.crc) != (received.bytes, received.crc) {
        return Err(Failure::new(
            Kind::No,
            format!(
                "{} returned {} bytes, and they differ from the {} bytes that were sent",
                options.remote.addr, received.bytes, sent.bytes
            ),
        ));
    }
    Ok(())
}

/// Returns the message from the command line. Returns `None` if there is none, in which case the data comes from stdin.
fn message(options: &Options) -> Result<Option<String>, Failure> {
    if options.text.is_empty() {
        return Ok(None);
    }
    let message = options.text.join(" ");
    let framing = options.frame.framing();
    if message.len() > options.max_frame && framing != Framing::Raw {
        let (len, max) = (message.len(), options.max_frame);
        return Err(Failure::usage(format!("the message has {len} bytes, but --max-frame allows {max}")));
    }
    if framing == Framing::Lines && message.contains('\n') {
        return Err(Failure::usage(
            "with --frame lines, TEXT must be a single line: use --frame length, or send the lines on stdin",
        ));
    }
    Ok(Some(message))
}

/// Sends `message` `--count` times and waits for each reply. Then prints any further data from the server.
async fn send_message(
    options: &Options,
    message: &str,
    client: &mut Client,
    printer: &mut Printer<'_>,
) -> Result<(), Failure> {
    for number in 1..=options.count {
        let sent_at = Instant::now();
        let reply = client.ask(message.as_bytes(), number == options.count).await;
        let reply = reply.map_err(|error| explain(&options.remote.addr, error))?;
        if is_notice(&reply) && reply != message.as_bytes() {
            return Err(refused(&options.remote.addr, &reply));
        }
        printer.reply(&reply, Some(sent_at.elapsed()))?;
    }
    let (_, nothing) = mpsc::channel(1);
    let rest = client.stream(nothing, |payload| printer.reply(&payload, None).map_err(StreamError::Output)).await;
    rest.map_err(|error| error.into_failure(&options.remote.addr))
}

/// Sends `message` to a server that does not echo, and prints what arrives.
async fn deliver_message(
    options: &Options,
    message: &str,
    client: &mut Client,
    printer: &mut Printer<'_>,
) -> Result<(), Failure> {
    let (messages, queue) = mpsc::channel(1);
    messages.try_send(options.frame.framing().frame(message.as_bytes())).expect("the queue is empty");
    drop(messages);
    let delivered = client.deliver(queue, |payload| printer.part(&payload).map_err(StreamError::Output)).await;
    printer.end_line()?;
    printer.note_end(options, delivered.map_err(|error| error.into_failure(&options.remote.addr))?);
    if printer.replies == 0 && printer.framing == Framing::Raw && !message.ends_with('\n') {
        tracing::info!("no reply: pass --frame lines if the server waits for a newline");
    }
    Ok(())
}

/// Sends stdin and prints the replies.
async fn pipe(options: &Options, client: &mut Client, printer: &mut Printer<'_>) -> Result<(), Failure> {
    let max = options.max_frame;
    let (queue, mut failed) = input::start(options.frame.framing(), max).or_fail(Kind::Local)?;
    let print = |payload| printer.part(&payload).map_err(StreamError::Output);
    let streamed = if options.no_echo {
        client.deliver(queue, print).await.map(|end| printer.note_end(options, end))
    } else {
        client.stream(queue, print).await
    };
    printer.end_line()?;
    match failed.try_recv() {
        Ok(InputError::TooLong(line)) => {
            Err(Failure::usage(format!("line {line} of stdin is longer than --max-frame allows ({max} bytes)")))
        }
        Ok(error) => Err(Failure::of(Kind::Local, error)),
        Err(_) => streamed.map_err(|error| error.into_failure(&options.remote.addr)),
    }
}

async fn connect(options: &Options) -> Result<tokio::net::TcpStream, Failure> {
    let (mut backoff, mut left) = (Backoff::new(*RECONNECT.start()..=Duration::from_secs(1)), options.retries);
    loop {
        match options.remote.connect(options.connect_timeout).await {
            Err(error) if left > 0 && may_pass(&error) => tracing::info!("{error}; retrying"),
            result => return result.map_err(|error| unreachable(error, "--connect-timeout")),
        }
        backoff.wait().await;
        left -= 1;
    }
}

/// An error that ends the data transfer early.
enum StreamError {
    Echo(EchoError),
    Delivery(DeliveryError),
    Output(Failure),
}

impl From<EchoError> for StreamError {
    fn from(error: EchoError) -> Self {
        Self::Echo(error)
    }
}

impl From<DeliveryError> for StreamError {
    fn from(error: DeliveryError) -> Self {
        Self::Delivery(error)
    }
}

impl StreamError {
    fn into_failure(self, addr: &str) -> Failure {
        match self {
            Self::Echo(error) => explain(addr, error),
            Self::Delivery(error) => {
                let (kind, hint) = match error {
                    DeliveryError::Broken(codec::Error::Frame(_)) | DeliveryError::HalfFrame => {
                        (Kind::Peer, " (does the server use the same --frame?)")
                    }
                    DeliveryError::Broken(_) => (Kind::Closed, ""),
                    DeliveryError::TimedOut(_) => (Kind::Deadline, " (increase --timeout if the server is slow)"),
                };
                Failure::of(kind, error).context(addr).remedy(hint)
            }
            Self::Output(failure) => failure,
        }
    }
}

fn explain(addr: &str, error: EchoError) -> Failure {
    let (kind, hint) = match error {
        EchoError::Closed { source: None, .. } => (Kind::Closed, " (pass --no-echo if it is not an echo server)"),
        EchoError::Closed { .. } => (Kind::Closed, ""),
        EchoError::TimedOut { .. } => {
            (Kind::Deadline, " (increase --timeout if the server is slow, or pass --no-echo)")
        }
        EchoError::Frame(_) => (Kind::Peer, " (does the server use the same --frame?)"),
    };
    Failure::of(kind, error).context(addr).remedy(hint)
}

/// Returns true if `payload` looks like an error message from a tcp-echo server.
fn is_notice(payload: &[u8]) -> bool {
    payload.starts_with(NOTICE.as_bytes())
}

fn refused(addr: &str, notice: &[u8]) -> Failure {
    let notice = String::from_utf8_lossy(&notice[NOTICE.len()..]);
    Failure::new(Kind::Peer, format!("{addr} rejected the request: {}", notice.trim_end()))
}

struct Printer<'a> {
    output: &'a Output,
    framing: Framing,
    replies: u64,
    /// Whether the last output ended without a newline.
    in_line: bool,
    /// The last payload, if it looks like an error message from the server.
    notice: Option<Bytes>,
    /// Whether `--timeout` ended the reply of `--no-echo`.
    has_timed_out: bool,
}

impl Printer<'_> {
    fn note_end(&mut self, options: &Options, end: Delivered) {
        self.has_timed_out = end == Delivered::Silent;
        if self.has_timed_out {
            let timeout = humantime::format_duration(options.timeout);
            tracing::warn!(
                "{} was silent for {timeout} and did not close: increase --timeout if a reply is missing",
                options.remote.addr
            );
        }
    }

    /// Prints a reply on its own line, as text or as JSON.
    fn reply(&mut self, payload: &Bytes, round_trip: Option<Duration>) -> Result<(), Failure> {
        self.replies += 1;
        if !self.output.is_json() {
            let end: &[u8] = if payload.ends_with(b"\n") { b"" } else { b"\n" };
            return self.output.bytes(&for_stdout(&[payload, end].concat()));
        }
        let (key, value) = text_or_hex(payload);
        let mut event = json!({ "event": "reply", "reply": self.replies, "bytes": payload.len(), key: value });
        if let Some(round_trip) = round_trip {
            event["rtt_us"] = json!(microseconds(round_trip.as_nanos() as u64));
        }
        self.output.line(&event.to_string())
    }

    /// Prints a received payload. With raw framing and without `--json`, prints the bytes unchanged. Otherwise prints one line.
    fn part(&mut self, payload: &Bytes) -> Result<(), Failure> {
        self.notice = is_notice(payload).then(|| payload.clone());
        match self.framing {
            Framing::Raw if !self.output.is_json() => {
                self.replies += 1;
                self.in_line = !payload.ends_with(b"\n");
                self.output.bytes(&for_stdout(payload))
            }
            Framing::Raw | Framing::Lines | Framing::Length => self.reply(payload, None),
        }
    }

    /// If the output is a terminal and its last line is unfinished, prints a newline, so that the shell prompt starts on a new line.
    fn end_line(&self) -> Result<(), Failure> {
        if self.in_line && std::io::stdout().is_terminal() { self.output.bytes(b"\n") } else { Ok(()) }
    }
}
