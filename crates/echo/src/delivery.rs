//! Reads from the kernel how much of the written data has reached the peer. A write only fills the send buffer, which on a slow link holds
//! the data of many seconds.

use std::io;
use std::time::Duration;

use netbelt_os::tcp::is_pending;
use tokio::net::TcpStream;

/// The kernel has no notification for acknowledgements.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);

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
