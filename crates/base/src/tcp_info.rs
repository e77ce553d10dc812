//! Reads the kernel's statistics of a TCP connection (`TCP_INFO` in tcp(7)).

use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::{getsockopt_impl, libc, sockopt_impl};
use tokio::net::TcpStream;

sockopt_impl!(
    /// The `TCP_INFO` socket option, which nix does not provide. Reading it panics if the kernel's struct is older than that of libc.
    Info,
    GetOnly,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    libc::tcp_info
);

/// The start of `tcp_info`, as of Linux 4.6. nix panics unless the kernel fills the whole struct, and that of libc grows with each kernel.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub struct Prefix {
    _before_snd_mss: [u32; 4],
    pub snd_mss: u32,
    _rcv_mss: u32,
    /// Number of segments in flight.
    pub unacked: u32,
    /// Number of those segments that the peer has acknowledged selectively.
    pub sacked: u32,
    _before_rtt: [u32; 9],
    rtt: u32,
    _before_snd_cwnd: [u32; 2],
    snd_cwnd: u32,
    _before_total_retrans: [u32; 4],
    total_retrans: u32,
    _before_bytes_acked: [u32; 4],
    pub bytes_acked: u64,
    _before_notsent_bytes: [u32; 4],
    pub notsent_bytes: u32,
    _min_rtt: u32,
}

sockopt_impl!(
    #[doc(hidden)]
    InfoPrefix,
    GetOnly,
    libc::IPPROTO_TCP,
    libc::TCP_INFO,
    Prefix
);

impl Prefix {
    /// Returns `None` if `stream` is not a TCP socket.
    pub fn of(stream: &TcpStream) -> Option<Self> {
        getsockopt(stream, InfoPrefix).ok()
    }
}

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
        let info = Prefix::of(stream)?;
        Some(Self {
            retransmits: info.total_retrans.into(),
            rtt: Duration::from_micros(info.rtt.into()),
            cwnd: info.snd_cwnd.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::mem::offset_of;

    use super::*;

    #[test]
    fn prefix_has_layout_of_linux_4_6() {
        assert_eq!(offset_of!(Prefix, unacked), offset_of!(libc::tcp_info, tcpi_unacked));
        assert_eq!(offset_of!(Prefix, sacked), offset_of!(libc::tcp_info, tcpi_sacked));
        assert_eq!(offset_of!(Prefix, snd_mss), offset_of!(libc::tcp_info, tcpi_snd_mss));
        assert_eq!(offset_of!(Prefix, rtt), offset_of!(libc::tcp_info, tcpi_rtt));
        assert_eq!(offset_of!(Prefix, snd_cwnd), offset_of!(libc::tcp_info, tcpi_snd_cwnd));
        assert_eq!(offset_of!(Prefix, total_retrans), offset_of!(libc::tcp_info, tcpi_total_retrans));
        assert_eq!(offset_of!(Prefix, bytes_acked), offset_of!(libc::tcp_info, tcpi_bytes_acked));
        assert_eq!(offset_of!(Prefix, notsent_bytes), offset_of!(libc::tcp_info, tcpi_notsent_bytes));
        assert_eq!(size_of::<Prefix>(), offset_of!(libc::tcp_info, tcpi_data_segs_in));
    }
}
