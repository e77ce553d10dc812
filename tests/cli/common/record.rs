//! Records the JSON lines and the HTTP responses that the tests receive. `tests/contract/check.py` validates them against `schemas/`.
//!
//! Each test has a file in `target/tmp/contract`, which its next run replaces. An entry is a line `@@ HEAD`, followed by the output.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::process::Command;

use netbelt_os::lock::Mutex;
use serde_json::{Value, json};

const DIRECTORY: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/contract");
/// Of a longer output, only this many bytes at each end are recorded. A longer response is not recorded.
const MAX_BYTES: usize = 256 << 10;

/// The tool of each running server.
static SERVERS: Mutex<BTreeMap<SocketAddr, String>> = Mutex::new(BTreeMap::new());

/// The command line of a process that prints JSON: with `--json`, or with netsim's `--script`.
#[derive(Debug)]
pub(super) struct Invocation(Vec<String>);

impl Invocation {
    pub(super) fn of(command: &Command) -> Option<Self> {
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let has_json = command.get_args().any(|word| word == "--json" || word == "--script");
        has_json.then(|| Self(words.take(100).map(|word| word.to_string_lossy().into_owned()).collect()))
    }

    /// Records the complete lines of `stdout`.
    pub(super) fn record(&self, stdout: &str) {
        let line_start = |at: usize| stdout[..stdout.floor_char_boundary(at)].rfind('\n').map_or(0, |end| end + 1);
        let head = line_start(MAX_BYTES);
        let tail = line_start(stdout.len().saturating_sub(MAX_BYTES)).max(head);
        let lines = [&stdout[..head], &stdout[tail..line_start(stdout.len())]].concat();
        append(&json!({ "command": self.0 }), &lines);
    }
}

/// Attributes the responses from an address to a tool, until it is dropped.
pub(super) struct Listening(SocketAddr);

impl Listening {
    /// Returns `None` unless `line` is a ready line.
    pub(super) fn of(line: &[u8]) -> Option<Self> {
        line.strip_prefix(br#"{"event":"ready""#)?;
        let ready: Value = serde_json::from_slice(line).ok()?;
        let addr = ready["addr"].as_str()?.parse().ok()?;
        let tool = ready["tool"].as_str().filter(|tool| ["raft-node", "replica-node", "bully-elect"].contains(tool))?;
        SERVERS.lock().insert(addr, tool.to_owned());
        Some(Self(addr))
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        SERVERS.lock().remove(&self.0);
    }
}

/// A request to a cluster node.
#[derive(Debug)]
pub(super) struct Exchange {
    tool: String,
    method: String,
    path: String,
}

impl Exchange {
    /// Returns `None` unless `sent` starts with a request line, and a node listens on `addr`.
    pub(super) fn of(addr: SocketAddr, sent: &[u8]) -> Option<Self> {
        let tool = SERVERS.lock().get(&addr)?.clone();
        let line = str::from_utf8(&sent[..sent.iter().take(4096).position(|byte| *byte == b'\r')?]).ok()?;
        let (method, target) = line.rsplit_once(" HTTP/1.")?.0.split_once(' ')?;
        let path = target.split('?').next().filter(|path| path.starts_with('/'))?;
        Some(Self { tool, method: method.to_owned(), path: path.to_owned() })
    }

    /// Load tests get many similar responses, so only the first of each route, status and size is recorded.
    pub(super) fn record_response(&self, status: u16, headers: &[(String, String)], body: &[u8]) {
        if self.is_new(status, headers.len(), body.len()) {
            let Self { tool, method, path } = self;
            let body = String::from_utf8_lossy(body);
            let head = json!({ "tool": tool, "method": method, "path": path, "status": status, "headers": headers, "body": body });
            append(&head, "");
        }
    }

    /// Records a line of a streamed response, if it has a whole event.
    pub(super) fn record_line(&self, line: &str) {
        if let Some(event) =
            line.strip_prefix("data: ").filter(|event| event.ends_with("}\n") && self.is_new(200, 0, event.len()))
        {
            append(
                &json!({ "tool": self.tool, "method": self.method, "path": self.path, "status": 200, "event": event }),
                "",
            );
        }
    }

    fn is_new(&self, status: u16, headers: usize, bytes: usize) -> bool {
        static SEEN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        let route = self.path.split('/').nth(1).unwrap_or_default();
        let key = format!("{} {} {} {route} {status} {headers} {bytes}", test_name(), self.tool, self.method);
        bytes <= MAX_BYTES && SEEN.lock().insert(key)
    }
}

fn test_name() -> String {
    std::thread::current().name().unwrap_or("unnamed").replace("::", ".")
}

fn append(head: &Value, lines: &str) {
    static STARTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let path = format!("{DIRECTORY}/{}", test_name());
    let mut started = STARTED.lock();
    let file = if started.insert(path.clone()) {
        fs::create_dir_all(DIRECTORY).and_then(|()| File::create(path))
    } else {
        File::options().append(true).open(path)
    };
    // A test does not depend on its record. The check fails if a tool has none.
    let _ = file.and_then(|mut file| file.write_all(format!("@@ {head}\n{lines}").as_bytes()));
}
