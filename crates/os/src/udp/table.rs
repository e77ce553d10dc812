//! Reads a socket's counts of dropped datagrams and unsent bytes from the kernel's table of UDP sockets.
//!
//! The socket option SO_RXQ_OVFL also reports drops, but only together with a received datagram, so it misses the last drops.
//! `/proc/net/udp` can be read at any time.

use std::fs;
use std::net::SocketAddr;

use tokio::net::UdpSocket;

/// Returns how many datagrams for this socket the kernel has dropped, or `None` if `/proc` does not have the number.
pub fn dropped(socket: &UdpSocket) -> Option<u64> {
    drops(&row(&read_table(socket)?, inode(socket)?)?)
}

/// Returns true if the socket has unsent data, usually because an ARP or neighbour request is unanswered. Returns `None` if `/proc` does
/// not have this information.
pub fn is_unsent(socket: &UdpSocket) -> Option<bool> {
    unsent(&row(&read_table(socket)?, inode(socket)?)?).map(|bytes| bytes > 0)
}

fn inode(socket: &UdpSocket) -> Option<u64> {
    Some(rustix::fs::fstat(socket).ok()?.st_ino)
}

fn read_table(socket: &UdpSocket) -> Option<String> {
    if crate::is_portable() {
        return None;
    }
    let table = match socket.local_addr().ok()? {
        SocketAddr::V4(_) => "/proc/self/net/udp",
        SocketAddr::V6(_) => "/proc/self/net/udp6",
    };
    fs::read_to_string(table).ok()
}

/// Returns the columns of a socket's row in `/proc/net/udp`. The row is found by its inode, which is in column 10 (proc(5)). Do not count
/// columns by the words of the header line: `tx_queue rx_queue` names a single column, and so does `tr tm->when`.
fn row(table: &str, inode: u64) -> Option<Vec<&str>> {
    let rows = table.lines().skip(1).map(|line| line.split_ascii_whitespace().collect::<Vec<_>>());
    rows.into_iter().find(|row| row.get(9).is_some_and(|column| column.parse() == Ok(inode)))
}

fn drops(row: &[&str]) -> Option<u64> {
    row.get(12)?.parse().ok()
}

/// Returns the bytes in the send queue, including the kernel's overhead.
fn unsent(row: &[&str]) -> Option<u64> {
    u64::from_str_radix(row.get(4)?.split(':').next()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::skip;

    const TABLE: &str = "   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops            
  331: 0100007F:2328 00000000:0000 07 00000300:00000000 00:00000000 00000000     0        0 41523 2 0000000000000000 17        
  332: 0100007F:2329 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 41524 2 0000000000000000 0        
";

    #[test]
    fn socket_is_found_in_proc_table_by_inode() {
        let of = |inode| row(TABLE, inode).map(|row| (drops(&row), unsent(&row)));
        assert_eq!(of(41523), Some((Some(17), Some(0x300))));
        assert_eq!(of(41524), Some((Some(0), Some(0))));
        assert_eq!(of(41525), None);
        assert_eq!(row("", 1), None);
        assert_eq!(row("header\n 1: x", 1), None);
    }

    #[tokio::test]
    async fn counters_of_new_socket_are_zero_or_unknown() {
        for addr in ["127.0.0.1:0", "[::1]:0"] {
            let socket = match UdpSocket::bind(addr).await {
                Err(_) if addr == "[::1]:0" => return skip("IPv6"),
                bound => bound.unwrap(),
            };
            let expected = if crate::is_portable() { (None, None) } else { (Some(0), Some(false)) };
            assert_eq!((dropped(&socket), is_unsent(&socket)), expected, "{addr}");
        }
    }
}
