//! Reads from the kernel how much of the written data has reached the peer. A write only fills the send buffer, which on a slow link holds
//! the data of many seconds.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;

use netbelt_base::tcp_info::Prefix;

/// The kernel has no notification for acknowledgements.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the number of bytes that the server has acknowledged to a client's `stream`, or `None` for a Unix socket. Segments behind a lost
/// one count as full, so the result can be too large.
pub(super) fn acknowledged(stream: &TcpStream) -> Option<u64> {
    let info = Prefix::of(stream)?;
    let in_order = info.bytes_acked.saturating_sub(1); // the SYN counts as a byte
    Some(in_order + u64::from(info.sacked) * u64::from(info.snd_mss))
}

/// Returns true if the peer has not acknowledged all data.
pub(super) fn is_pending(stream: &TcpStream) -> bool {
    Prefix::of(stream).is_some_and(|info| info.unacked > 0 || info.notsent_bytes > 0)
}

/// Waits until the peer has acknowledged all data. Fails if the connection breaks first.
pub(super) async fn complete(stream: &TcpStream) -> io::Result<()> {
    loop {
        let is_pending = is_pending(stream);
        match stream.take_error()? {
            Some(error) => return Err(error),
            None if is_pending => tokio::time::sleep(POLL_INTERVAL).await,
            None => return Ok(()),
        }
    }
}
