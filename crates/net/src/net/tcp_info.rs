//! Reads the kernel's statistics of a TCP connection (`TCP_INFO` in tcp(7)).

use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc, sockopt_impl};
use tokio::net::TcpStream;

sockopt_impl!(
    /// The `TCP_INFO` socket option, which nix does not provide.
    Info,
    GetOnly,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    libc::tcp_info
);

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
    /// Reads the statistics of `stream`. Returns `None` if it is not a TCP socket.
    pub fn of(stream: &TcpStream) -> Option<Self> {
        let info = getsockopt(stream, Info).ok()?;
        Some(Self {
            retransmits: info.tcpi_total_retrans.into(),
            rtt: Duration::from_micros(info.tcpi_rtt.into()),
            cwnd: info.tcpi_snd_cwnd.into(),
        })
    }
}
