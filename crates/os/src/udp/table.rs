//! Reads a socket's counts of dropped datagrams and unsent bytes from the kernel's table of UDP sockets.
//!
//! The socket option SO_RXQ_OVFL also reports drops, but only together with a received datagram, so it misses the last drops.
//! `SO_MEMINFO` needs unsafe code: nix's safe wrapper panics under qemu-user, which returns a short value.
//! `/proc/net/udp` can be read at any time.

use std::fs;
use std::net::SocketAddr;

use tokio::net::UdpSocket;

/// How often to read the table in search of a row. The kernel returns the table in parts, and continues at a row's number. It thus omits
/// rows if other sockets close between two parts.
const MAX_READS: usize = 16;

/// Returns how many datagrams for this socket the kernel has dropped, or `None` if `/proc` does not have the number.
pub fn dropped(socket: &UdpSocket) -> Option<u64> {
    read_row(socket, drops)
}

/// Returns true if the socket has unsent data, usually because an ARP or neighbour request is unanswered. Returns `None` if `/proc` does
/// not have this information.
pub fn is_unsent(socket: &UdpSocket) -> Option<bool> {
    read_row(socket, unsent).map(|bytes| bytes > 0)
}

fn read_row(socket: &UdpSocket, column: fn(&[&str]) -> Option<u64>) -> Option<u64> {
    let inode = rustix::fs::fstat(socket).ok()?.st_ino;
    (0..MAX_READS).map_while(|_| read_table(socket)).find_map(|table| column(&row(&table, inode)?))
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

    #[tokio::test]
    async fn counters_are_known_while_other_sockets_close() {
        if crate::is_portable() {
            return skip("Linux (the count of dropped datagrams)");
        }
        let others = std::thread::spawn(|| {
            for _ in 0..200 {
                drop([(); 100].map(|()| std::net::UdpSocket::bind("127.0.0.1:0").unwrap()));
            }
        });
        while !others.is_finished() {
            let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            assert_eq!((dropped(&socket), is_unsent(&socket)), (Some(0), Some(false)));
        }
        others.join().unwrap();
    }
}
