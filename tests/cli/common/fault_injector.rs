//! Injects faults: strace makes system calls fail or delays them, and relays block connections.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use netbelt_os::lock::Mutex;

use super::{Process, TestNode};

/// An strace process that injects faults into the system calls of a node until this value is dropped.
pub(crate) struct FaultInjector(pub(crate) Process);

impl FaultInjector {
    /// Attaches strace to every thread of the node, with `-e inject=<injection>`. Returns `None` if strace is missing or cannot attach.
    pub(crate) fn attach(node: &TestNode, injection: &str) -> Option<Self> {
        Self::attach_to(&node.process, injection)
    }

    pub(crate) fn attach_to(process: &Process, injection: &str) -> Option<Self> {
        if !Command::new("strace").arg("--version").stdout(Stdio::null()).status().is_ok_and(|status| status.success())
        {
            crate::common::skip("strace");
            return None;
        }
        if !super::system::can_show_proc() {
            return None;
        }
        let mut command = Command::new("strace");
        command.args(["-f", "-o", "/dev/null", "-e", &format!("inject={injection}"), "-p", &process.pid().to_string()]);
        let process = Process::start(super::system::with_proc(command));
        let first_line = process.err.line_with("strace");
        if !first_line.contains("attached") {
            crate::common::skip(format!("permission to use ptrace ({first_line})"));
            return None;
        }
        Some(Self(process))
    }
}

/// TCP relays that stand for a firewall. Closing it ends all connections through it, and each new one until it reopens.
#[derive(Clone, Debug)]
pub(crate) struct Firewall {
    streams: Arc<Mutex<Option<Vec<TcpStream>>>>,
    is_narrow: Arc<AtomicBool>,
}

impl Firewall {
    pub(crate) fn open() -> Self {
        Self { streams: Arc::new(Mutex::new(Some(Vec::new()))), is_narrow: Arc::default() }
    }

    /// While set, a connection hangs at its first message of more than 8 KiB.
    pub(crate) fn set_narrow(&self, is_narrow: bool) {
        self.is_narrow.store(is_narrow, Ordering::Relaxed);
    }

    #[expect(clippy::disallowed_methods, reason = "the connection hangs")]
    fn relay(&self, mut from: &TcpStream, mut to: &TcpStream) -> std::io::Result<()> {
        let mut buffer = [0; 8 << 10];
        while let len @ 1.. = from.read(&mut buffer)? {
            while len == buffer.len() && self.is_narrow.load(Ordering::Relaxed) {
                std::thread::sleep(std::time::Duration::from_millis(100));
            }
            to.write_all(&buffer[..len])?;
        }
        Ok(())
    }

    pub(crate) fn close(&self) {
        for stream in self.streams.lock().take().into_iter().flatten() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    pub(crate) fn reopen(&self) {
        self.streams.lock().get_or_insert_default();
    }

    /// Returns an address that leads through the firewall to `to`.
    pub(crate) fn before(&self, to: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let firewall = self.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let mut streams = firewall.streams.lock();
                let Some(streams) = streams.as_mut() else { continue };
                let Ok(far) = TcpStream::connect(to) else { continue };
                for (from, to) in [(&near, &far), (&far, &near)] {
                    let from = from.try_clone().unwrap();
                    let to = to.try_clone().unwrap();
                    let firewall = firewall.clone();
                    std::thread::spawn(move || {
                        let _ = firewall.relay(&from, &to);
                        let _ = to.shutdown(Shutdown::Both);
                    });
                }
                streams.push(near);
            }
        });
        addr
    }
}
