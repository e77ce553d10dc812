//! The server side of one-way throughput measurements.
//!
//! By default, the server discards all data (RFC 863). `tcp-echo bench` can instead begin a connection with one of two requests, which the
//! server confirms with [`ACCEPTED`]. For the request [`SEND`], the server sends data until the client disconnects. For [`COUNT`], the
//! server discards the data and periodically reports the number of bytes read since the request, as a big-endian `u64`.

use std::io::{self, ErrorKind};
use std::sync::LazyLock;
use std::time::Duration;

use netbelt_wire::defaults::ECHO_READ;
use tokio::io::AsyncReadExt;
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::Instant;

use super::connection::{self, ConnectionError, Done};
use super::registry::Watched;

pub(super) const SEND: &[u8] = b"tcp-echo bench: send\n";
pub(super) const COUNT: &[u8] = b"tcp-echo bench: sink\n";
pub(super) const ACCEPTED: &[u8] = b"ok\n";

/// Minimum time between two reports of the received byte count to the client. A short interval keeps the client's result accurate.
const REPORT_INTERVAL: Duration = Duration::from_millis(5);

/// Serves one connection until the client closes it or the server stops.
pub(super) async fn serve(input: &mut OwnedReadHalf, watched: &Watched) -> Result<Done, ConnectionError> {
    let work = async {
        let start = read_request(input, watched).await?;
        let result = match &start[..] {
            SEND => send(watched).await,
            COUNT => count(input, watched).await,
            _ if is_bench_data(&start) => discard_all(input, watched).await,
            _ => return discard_all(input, watched).await,
        };
        // A reset is not an error, because the client ends a measurement with one, which discards the data in flight.
        let is_reset = |error: &io::Error| matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe);
        result.or_else(|error| if is_reset(&error) { Ok(()) } else { Err(error) })
    };
    tokio::select! {
        biased;
        result = work => Ok(result.map(|()| Done::Closed)?),
        () = watched.stopping() => Ok(Done::Stopped),
    }
}

/// Returns true if a stream begins like the messages of `tcp-echo bench`, with or without a length prefix.
pub(super) fn is_bench_data(start: &[u8]) -> bool {
    [0, 4].into_iter().any(|prefix| start.get(prefix..).is_some_and(|data| data.starts_with(b"abcdefghijklmnopq")))
}

async fn discard_all(input: &mut OwnedReadHalf, watched: &Watched) -> io::Result<()> {
    while connection::discard(input, watched).await? > 0 {}
    Ok(())
}

/// Reads the first bytes of the connection, until it is clear whether they are `SEND`, `COUNT` or ordinary data.
async fn read_request(input: &mut OwnedReadHalf, watched: &Watched) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    while start.len() < SEND.len() && (SEND.starts_with(&start) || COUNT.starts_with(&start)) {
        let missing = (SEND.len() - start.len()) as u64;
        match (&mut *input).take(missing).read_buf(&mut start).await? {
            0 => break,
            read => watched.count_read(read),
        }
    }
    Ok(start)
}

async fn send(watched: &Watched) -> io::Result<()> {
    static DATA: LazyLock<Vec<u8>> = LazyLock::new(|| vec![b'x'; ECHO_READ]);
    connection::send(watched, ACCEPTED).await?;
    loop {
        connection::send(watched, &DATA).await?;
        tokio::task::coop::consume_budget().await; // yields, so that a fast client cannot starve other connections
    }
}

async fn count(input: &mut OwnedReadHalf, watched: &Watched) -> io::Result<()> {
    connection::send(watched, ACCEPTED).await?;
    let before = watched.read();
    let mut next = Instant::now();
    while connection::discard(input, watched).await? > 0 {
        let now = Instant::now();
        if now >= next {
            connection::send(watched, &(watched.read() - before).to_be_bytes()).await?;
            next = now + REPORT_INTERVAL;
        }
    }
    Ok(())
}
