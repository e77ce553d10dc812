//! The Unix socket in `.sync` through which other subcommands send requests to `sync-peer run`. Each request and each response is one JSON
//! line.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::oneshot;

use super::engine::Input;
use super::request::{Request, Response};

/// Maximum size of a request. A path has up to 32 KiB, and hexadecimal encoding doubles its size.
const MAX_REQUEST_BYTES: u64 = 128 << 10;

/// An open handle to `.sync`. The socket is addressed through `/proc/self/fd`, because a socket path is limited to 107 bytes.
struct SocketDir(File);

impl SocketDir {
    fn of(dir: &Path) -> io::Result<Self> {
        File::open(dir.join(".sync")).map(Self)
    }

    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}/control", self.0.as_raw_fd()).into()
    }
}

/// Binds the control socket, and spawns a task that serves requests until the process exits.
pub(super) fn serve(dir: &Path, to_engine: Sender<Input>) -> io::Result<()> {
    let place = SocketDir::of(dir)?;
    let _ = fs::remove_file(place.path()); // remove the stale socket of an earlier process
    let listener = UnixListener::bind(place.path())?;
    fs::set_permissions(place.path(), Permissions::from_mode(0o600))?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let to_engine = to_engine.clone();
            tokio::spawn(async move {
                if let Err(error) = serve_connection(stream, &to_engine).await {
                    tracing::debug!("cannot answer a request of another command: {error}");
                }
            });
        }
    });
    Ok(())
}

async fn serve_connection(stream: UnixStream, to_engine: &Sender<Input>) -> io::Result<()> {
    let (reads, mut writes) = stream.into_split();
    let (mut reads, mut line) = (BufReader::new(reads.take(MAX_REQUEST_BYTES)), Vec::new());
    reads.read_until(b'\n', &mut line).await?;
    let request = serde_json::from_slice(&line)?;
    let (reply_to, answer) = oneshot::channel();
    let _ = to_engine.send(Input::Request { request, reply_to }); // if the engine has stopped, `answer` fails below
    let answer: Response = tokio::select! {
        answer = answer => answer.unwrap_or_else(|_| Err("sync-peer run stopped before it answered".to_owned())),
        _ = reads.read_u8() => return Ok(()), // the client has disconnected
    };
    let mut text = serde_json::to_vec(&answer)?;
    text.push(b'\n');
    writes.write_all(&text).await
}

/// Sends a request to the process that synchronises `dir`. Returns `None` if no such process runs.
pub(super) async fn send(dir: &Path, request: &Request) -> io::Result<Option<Response>> {
    let place = SocketDir::of(dir)?;
    let mut stream = match UnixStream::connect(place.path()).await {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            return Ok(None);
        }
        stream => stream?,
    };
    let mut text = serde_json::to_vec(request)?;
    text.push(b'\n');
    stream.write_all(&text).await?;
    let mut answer = Vec::new();
    BufReader::new(&mut stream).read_until(b'\n', &mut answer).await?;
    if answer.is_empty() {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the process stopped"));
    }
    Ok(Some(serde_json::from_slice(&answer)?))
}
