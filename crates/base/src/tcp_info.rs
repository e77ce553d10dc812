//! Reads the kernel's statistics of a TCP connection (`TCP_INFO` in tcp(7)).

use std::time::Duration;

use netbelt_os::tcp::{Statistics, statistics};
use tokio::net::TcpStream;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TcpInfo {
    /// Number of segments retransmitted since the connection was opened.
    pub retransmits: u64,
    /// The smoothed round trip time.
    pub rtt: Duration,
    /// The congestion window: the number of segments that may be in flight.
    pub cwnd: u64,
}

impl TcpInfo {
    /// Reads the statistics of `stream`. Returns `None` if it is not a TCP socket, and on macOS.
    pub fn of(stream: &TcpStream) -> Option<Self> {
        let Statistics { retransmits, rtt, cwnd } = statistics(stream)?;
        Some(Self { retransmits, rtt, cwnd })
    }
}
