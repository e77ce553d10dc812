//! Moves data to a socket without copying it. Only Linux can do that.

use tokio::net::TcpStream;

/// After a read of this size, the next one should try [`pass`]. Copying is faster for less.
pub const BULK: usize = 16 << 10;

/// The result of [`pass`].
pub struct Passed {
    /// Number of bytes taken from the source.
    pub read: usize,
    /// The end of those bytes, which the destination has not accepted.
    pub rest: Vec<u8>,
}

/// The reason why [`pass`] lost data.
pub enum Lost {
    Source(std::io::Error),
    Destination(std::io::Error),
}

/// Moves up to `most` bytes. Returns `None` if the caller must read instead.
pub fn pass(from: &TcpStream, to: &TcpStream, most: usize) -> Result<Option<Passed>, Lost> {
    return_on_linux!(linux::pass(from, to, most));
    let _ = (from, to, most);
    Ok(None)
}

/// Sends up to `most` bytes from the offset of `file`, and advances it. Returns 0 if the caller must read instead, which also reports the
/// errors of the file. Cancel safe.
///
/// The socket refers to the file's pages, so a receiver on this machine sees writes to the file until it has read the bytes.
pub async fn send_file(file: &std::fs::File, to: &TcpStream, most: usize) -> std::io::Result<usize> {
    return_on_linux!(linux::send_file(file, to, most).await);
    let _ = (file, to, most);
    Ok(0)
}

#[cfg(target_os = "linux")]
mod linux {
    use std::cell::Cell;
    use std::io::{self, ErrorKind, PipeReader, PipeWriter, Read};

    use rustix::io::Errno;
    use rustix::pipe::{SpliceFlags, fcntl_setpipe_size, splice};
    use tokio::io::Interest;
    use tokio::net::TcpStream;

    use super::{Lost, Passed};

    /// The default limit for users without privileges.
    const PIPE_SIZE: usize = 1 << 20;

    thread_local! {
        /// An empty pipe that the connections of a thread share. Pipes of their own would triple their file descriptors.
        static PIPE: Cell<Option<(PipeReader, PipeWriter)>> = const { Cell::new(None) };
    }

    /// Returns `None` without a pipe, and where splice stops: it does so at urgent data as at the end of the stream.
    pub(super) fn pass(from: &TcpStream, to: &TcpStream, most: usize) -> Result<Option<Passed>, Lost> {
        let Some((mut reader, writer)) = PIPE.take().or_else(new_pipe) else { return Ok(None) };
        let passed = match splice(from, None, &writer, None, most, SpliceFlags::NONBLOCK) {
            Ok(0) | Err(Errno::AGAIN | Errno::INVAL | Errno::NOSYS | Errno::PERM) => None,
            Ok(read) => Some(Passed { read, rest: empty(&mut reader, read, to).map_err(Lost::Destination)? }),
            Err(error) => return Err(Lost::Source(error.into())),
        };
        PIPE.set(Some((reader, writer))); // not after an error, which can leave data of this connection in the pipe
        Ok(passed)
    }

    pub(super) async fn send_file(file: &std::fs::File, to: &TcpStream, most: usize) -> io::Result<usize> {
        let send = || match rustix::fs::sendfile(to, file, None, most) {
            Err(Errno::INVAL | Errno::NOSYS | Errno::PERM | Errno::IO | Errno::BADF | Errno::NOMEM | Errno::STALE) => {
                Ok(0)
            }
            sent => Ok(sent?),
        };
        to.async_io(Interest::WRITABLE, send).await
    }

    /// Moves the `len` bytes in the pipe to `to`. Returns those that the socket does not accept.
    fn empty(pipe: &mut PipeReader, len: usize, to: &TcpStream) -> io::Result<Vec<u8>> {
        let write = || Ok(splice(&*pipe, None, to, None, len, SpliceFlags::NONBLOCK)?);
        let written = match to.try_io(Interest::WRITABLE, write) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            written => written?,
        };
        let mut rest = vec![0; len - written];
        pipe.read_exact(&mut rest)?;
        Ok(rest)
    }

    fn new_pipe() -> Option<(PipeReader, PipeWriter)> {
        let (reader, writer) = io::pipe().ok()?;
        let _ = fcntl_setpipe_size(&writer, PIPE_SIZE); // a smaller pipe is only slower
        Some((reader, writer))
    }
}
