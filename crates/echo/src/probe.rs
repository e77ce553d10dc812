//! Tests whether a server accepts connections. It sends no data.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::route::Route;
use netbelt_base::address::ResolveError;
use netbelt_base::tcp::{self, ConnectError};

#[derive(Debug)]
pub(crate) struct Opened {
    /// The time for the handshake, without the look-up of the name.
    pub(crate) time: Duration,
    /// The address that answered, or `None` for a Unix socket.
    pub(crate) peer: Option<SocketAddr>,
}

/// Connects and disconnects. `timeout` includes the wait for `route`, and `addr` names the server in errors.
pub(crate) async fn attempt(
    addr: &str,
    route: impl Future<Output = Result<Route, ResolveError>>,
    timeout: Duration,
) -> Result<Opened, ConnectError> {
    let failed = |source| tcp::failed(addr, timeout, source);
    let connect = async {
        let route = route.await?;
        let started = Instant::now();
        let stream = route.connect().await.map_err(failed)?;
        let opened = Opened { time: started.elapsed(), peer: stream.peer_addr().ok() };
        // If the system picks the probed port as the source port, TCP connects the socket to itself.
        if opened.peer.is_some() && opened.peer == stream.local_addr().ok() {
            let _ = stream.set_zero_linger(); // frees the port for the server
            return Err(failed(ErrorKind::ConnectionRefused.into()));
        }
        Ok(opened)
    };
    tokio::time::timeout(timeout, connect).await.map_err(|_| failed(ErrorKind::TimedOut.into()))?
}

/// Returns true if the error can end when the server starts. The name of a container exists only while the container runs.
pub(crate) const fn may_pass(error: &ConnectError) -> bool {
    match error {
        ConnectError::Refused { .. }
        | ConnectError::TimedOut { .. }
        | ConnectError::Unreachable { .. }
        | ConnectError::Resolve(ResolveError::NotFound { .. }) => true,
        ConnectError::Local { .. }
        | ConnectError::Resolve(ResolveError::NoInterface { .. } | ResolveError::NoZone { .. }) => false,
    }
}
