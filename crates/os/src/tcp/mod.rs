//! The progress, the timeout and the reset of a TCP connection.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

#[cfg(target_os = "linux")]
use linux as native;
#[cfg(target_os = "macos")]
use macos as native;
pub use native::Info;
use rustix::net::{RecvFlags, recv};
use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream};

#[derive(Clone, Copy, Debug)]
pub struct Statistics {
    pub retransmits: u64,
    pub rtt: Duration,
    /// In segments.
    pub cwnd: u64,
}

/// Returns `None` for a Unix socket, and in the portable implementation.
pub fn statistics(stream: &TcpStream) -> Option<Statistics> {
    return_on_linux!(linux::Prefix::of(stream).map(|info| Statistics {
        retransmits: info.total_retrans.into(),
        rtt: Duration::from_micros(info.rtt.into()),
        cwnd: info.snd_cwnd.into(),
    }));
    let _ = stream;
    None
}

/// A value that changes when the peer acknowledges data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The bytes that a server has acknowledged to its client. Segments behind a lost one count as full, so the number can be too large.
    Acknowledged(u64),
    /// The bytes in the send buffer.
    Unacknowledged(u64),
}

pub fn progress(stream: &TcpStream) -> Option<Progress> {
    return_on_linux!(linux::Prefix::of(stream).map(|info| {
        let in_order = info.bytes_acked.saturating_sub(1); // the SYN counts as a byte
        Progress::Acknowledged(in_order + u64::from(info.sacked) * u64::from(info.snd_mss))
    }));
    native::unacknowledged(stream).map(Progress::Unacknowledged)
}

/// Drops received bytes, at most the length of `scratch`, and returns their number. Does not wait. Linux skips the copy for TCP.
pub fn discard(stream: &TcpStream, scratch: &mut [u8]) -> io::Result<usize> {
    return_on_linux!(Ok(recv(stream, scratch, RecvFlags::TRUNC)?.1));
    Ok(recv(stream, scratch, RecvFlags::empty())?.1)
}

/// Returns true if the peer has not acknowledged all data.
pub fn is_pending(stream: &TcpStream) -> bool {
    native::unacknowledged(stream).is_some_and(|bytes| bytes > 0)
}

/// Breaks the connection if the peer accepts no data for `time`. macOS rounds it up to whole seconds.
pub fn set_user_timeout(socket: &impl AsFd, time: Duration) -> io::Result<()> {
    native::set_user_timeout(socket, time)
}

pub fn user_timeout(socket: &impl AsFd) -> io::Result<Duration> {
    native::user_timeout(socket)
}

/// Lets connections to different servers share the port that binding to port 0 selects, if the system can.
pub fn share_source_port(socket: &TcpSocket) -> io::Result<()> {
    return_on_linux!({
        use nix::sys::socket::setsockopt;
        use nix::sys::socket::sockopt::IpBindAddressNoPort;
        setsockopt(socket, IpBindAddressNoPort, &true).map_err(io::Error::from)
    });
    let _ = socket;
    Ok(())
}

/// When [`reset`] takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reset {
    Done,
    /// The caller must close the socket without a shutdown, which would look like a normal end.
    OnClose,
}

/// Resets a connection, unless it has ended already.
pub fn reset(stream: &TcpStream) -> Reset {
    return_on_linux!({
        let _ = rustix::net::connect_unspec(stream);
        Reset::Done
    });
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
    Reset::OnClose
}
