//! A node that counts its connections and follows a script. It runs on threads, so it does not depend on a test's runtime.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, MutexGuard};
use std::thread;
use std::time::Duration;

use netbelt_os::lock::{Condvar, Mutex};
use rustls::{ServerConnection, StreamOwned};
use serde_json::json;
use socket2::SockRef;

use crate::Client;
use crate::http::pool::{Limits, Pool};
use crate::tls::{Key, Keyring, Node};

/// Longest wait for a condition.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// Limits that a busy machine does not reach.
pub(super) const LIMITS: Limits =
    Limits { idle: Duration::from_secs(3600), recent: Duration::from_secs(3600), near: Duration::MAX };

/// The reaction to one request.
pub(super) enum Act {
    Answer,
    /// Closes the connection without a response.
    Close,
    /// Answers only when the next request arrives on this connection.
    Delay,
    /// Answers with `Connection: close`, but leaves the connection open.
    AnnounceClose,
    Reply(u16, Vec<u8>),
    /// Sends these bytes in place of a response, and closes the connection.
    Raw(Vec<u8>),
    /// Starts a response, and never sends its body.
    Stall,
    /// Waits for this time before it answers.
    Slow(Duration),
}

#[derive(Default)]
pub(super) struct State {
    pub(super) sockets: Vec<TcpStream>,
    pub(super) closed: usize,
    /// The head of each request.
    pub(super) heads: Vec<String>,
    /// The reactions to the next requests. Further requests are answered.
    script: VecDeque<Act>,
    is_down: bool,
}

#[derive(Clone)]
pub(super) struct Mock {
    pub(super) addr: String,
    shared: Arc<(Mutex<State>, Condvar)>,
}

impl Mock {
    pub(super) fn start() -> Self {
        Self::with_keys(Vec::new())
    }

    pub(super) fn with_keys(keys: Vec<Key>) -> Self {
        let node = Node { id: "n1".parse().unwrap(), hosts: ["127.0.0.1".to_owned()].into(), allows_plain: false };
        let tls = (!keys.is_empty()).then(|| Keyring::new(keys, Some(node)).unwrap().server(false).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        SockRef::from(&listener).listen(1024).unwrap();
        let mock = Self { addr: listener.local_addr().unwrap().to_string(), shared: Arc::default() };
        let own = mock.clone();
        thread::spawn(move || {
            for socket in listener.incoming().map(Result::unwrap) {
                if own.state().is_down {
                    break;
                }
                own.state().sockets.push(socket.try_clone().unwrap());
                let own = own.clone();
                let tls = tls.clone();
                thread::spawn(move || {
                    let _ = match tls {
                        Some(tls) => own.serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), &socket)),
                        None => own.serve(&socket),
                    };
                    let _ = socket.shutdown(Shutdown::Both);
                    own.state().closed += 1;
                    own.shared.1.notify_all();
                });
            }
        });
        mock
    }

    /// Returns a client with timeouts that are long enough for a busy machine.
    pub(super) fn client(&self) -> Client {
        self.client_with(LIMITS)
    }

    pub(super) fn client_with(&self, limits: Limits) -> Client {
        Client {
            timeout: PATIENCE,
            status_timeout: PATIENCE,
            pool: Arc::new(Pool::new(limits)),
            ..Client::new([&self.addr])
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.shared.0.lock()
    }

    pub(super) fn connections(&self) -> usize {
        self.state().sockets.len()
    }

    /// Returns the heads of the requests that start with `start`.
    pub(super) fn heads(&self, start: &str) -> Vec<String> {
        self.state().heads.iter().filter(|head| head.starts_with(start)).cloned().collect()
    }

    pub(super) fn script(&self, acts: impl IntoIterator<Item = Act>) {
        self.state().script.extend(acts);
    }

    /// Blocks the thread until `holds` is true.
    pub(super) fn block_until(&self, holds: impl Fn(&State) -> bool) {
        let timed_out = self.shared.1.wait_timeout_while(self.state(), PATIENCE, |state| !holds(state)).1;
        assert!(!timed_out.timed_out());
    }

    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool + Send + 'static) {
        let own = self.clone();
        tokio::task::spawn_blocking(move || own.block_until(holds)).await.unwrap();
    }

    /// Closes all connections, as a restart does.
    pub(super) fn restart(&self) {
        for socket in &self.state().sockets {
            let _ = socket.shutdown(Shutdown::Both);
        }
        self.block_until(|state| state.closed == state.sockets.len());
    }

    /// Closes each new connection. Later ones are refused.
    pub(super) fn stop_accepting(&self) {
        self.state().is_down = true;
        let _ = TcpStream::connect(&self.addr).unwrap().read(&mut [0]);
    }

    /// Makes the kernel drop each packet of the present connections, without an acknowledgement or a reset. A socket filter would do the
    /// same, but recent kernels allow one on a TCP socket only with `CAP_NET_ADMIN`.
    pub(super) fn vanish(&self) {
        #[cfg(target_os = "linux")]
        for socket in &self.state().sockets {
            use nix::{libc, setsockopt_impl, sockopt_impl};
            sockopt_impl!(MinTtl, SetOnly, libc::IPPROTO_IP, libc::IP_MINTTL, libc::c_int);
            nix::sys::socket::setsockopt(socket, MinTtl, &255).unwrap();
        }
    }

    fn serve(&self, stream: impl Read + Write) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut unsent = Vec::new();
        loop {
            let mut head = String::new();
            while stream.read_line(&mut head)? > 2 {}
            let Some(path) = head.split([' ', '?']).nth(1) else { return Ok(()) };
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)])?;
            // One body that is valid for each kind of request.
            let body = json!({
                "key": path, "value": "v", "version": 1, "status": "ok", "members": [], "lease": "1", "ttl_ms": 60_000,
                "remaining_ms": 60_000, "token": 1, "succeeded": true, "deleted": true,
            });
            let act = {
                let mut state = self.state();
                state.heads.push(head.clone());
                state.script.pop_front().unwrap_or(Act::Answer)
            };
            self.shared.1.notify_all();
            let (status, header, body) = match &act {
                Act::Close => return Ok(()),
                Act::Raw(bytes) => return stream.get_mut().write_all(bytes),
                Act::Stall => {
                    stream.get_mut().write_all(b"HTTP/1.1 200 X\r\ncontent-length: 1\r\n\r\n")?;
                    continue;
                }
                Act::Slow(pause) => {
                    #[expect(clippy::disallowed_methods, reason = "the mock is slow on purpose")]
                    thread::sleep(*pause);
                    (200, "", body.to_string().into_bytes())
                }
                Act::Answer | Act::Delay => (200, "", body.to_string().into_bytes()),
                Act::AnnounceClose => (200, "connection: close\r\n", body.to_string().into_bytes()),
                Act::Reply(status, body) => (*status, "", body.clone()),
            };
            write!(unsent, "HTTP/1.1 {status} X\r\n{header}content-length: {}\r\n\r\n", body.len())?;
            unsent.extend(body);
            if !matches!(act, Act::Delay) {
                stream.get_mut().write_all(&std::mem::take(&mut unsent))?;
                stream.get_mut().flush()?;
            }
        }
    }
}
