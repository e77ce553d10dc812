//! Creates and binds sockets of any protocol.

use std::io;
use std::num::NonZeroU32;
use std::os::fd::AsFd;
use std::os::unix::net::SocketAddr;

use nix::net::if_::if_nametoindex;
use socket2::{Domain, Protocol, SockRef, Socket, Type};

/// The longest path of a Unix socket in bytes, without its final zero.
pub const MAX_UNIX_PATH: usize =
    size_of::<nix::libc::sockaddr_un>() - std::mem::offset_of!(nix::libc::sockaddr_un, sun_path) - 1;

/// The name of the loopback interface.
pub const LOOPBACK: &str = if crate::IS_LINUX { "lo" } else { "lo0" };

pub fn nonblocking(domain: Domain, kind: Type, protocol: Option<Protocol>) -> io::Result<Socket> {
    return_on_linux!(Socket::new(domain, kind.nonblocking(), protocol));
    let socket = Socket::new(domain, kind, protocol)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Restricts the socket to the interface `name`.
pub fn bind_to_interface(socket: &impl AsFd, name: &str, is_ipv6: bool) -> io::Result<()> {
    let socket = SockRef::from(socket);
    return_on_linux!(socket.bind_device(Some(name.as_bytes())));
    let index = NonZeroU32::new(if_nametoindex(name)?);
    if is_ipv6 { socket.bind_device_by_index_v6(index) } else { socket.bind_device_by_index_v4(index) }
}

/// Returns the address of a Unix socket without a file. Fails on macOS.
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    crate::native::abstract_address(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_unix_path_is_exact() {
        let fits = |length| socket2::SockAddr::unix("x".repeat(length)).is_ok();
        assert!(fits(MAX_UNIX_PATH) && !fits(MAX_UNIX_PATH + 1));
    }
}
