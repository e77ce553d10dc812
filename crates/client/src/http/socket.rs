//! Socket options and the `Host` header for HTTP connections.

use std::time::Duration;

use netbelt_base::address;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// TCP keep-alive interval, which determines how soon a dead peer is detected.
pub const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Enables `TCP_NODELAY` and keep-alive. Sets `stall` as the `TCP_USER_TIMEOUT`: the longest time for which the peer may accept no data.
pub fn prepare(stream: &TcpStream, stall: Duration) {
    let keep_alive = TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(KEEP_ALIVE / 5).with_retries(3);
    let socket = SockRef::from(stream);
    let prepared = stream
        .set_nodelay(true)
        .and_then(|()| socket.set_tcp_keepalive(&keep_alive))
        .and_then(|()| netbelt_os::tcp::set_user_timeout(stream, stall));
    if let Err(error) = prepared {
        tracing::debug!("cannot set the options of a connection: {error}");
    }
}

/// Returns the `Host` header for a request to `addr`. For a loopback connection, returns the server's IP address and port instead of its
/// name, because a server that listens on loopback rejects most host names.
pub fn host_header(stream: &TcpStream, addr: &str) -> String {
    let peer = stream.peer_addr().ok().filter(|peer| peer.ip().to_canonical().is_loopback());
    peer.map_or_else(|| address::without_zone(addr), |peer| peer.to_string())
}
