//! Child processes that respond to each line of JSON with a line of JSON.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc;
use std::thread;

use serde_json::{Value, json};

use crate::program::{Node, Owned, PATIENCE};

/// A child process that prints lines of JSON. The process is killed on drop.
pub(crate) struct Process {
    child: Child,
    stdin: ChildStdin,
    lines: mpsc::Receiver<String>,
}

impl Process {
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let stdin = child.stdin.take().unwrap();
        let stdout = child.stdout.take().unwrap();
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { child, stdin, lines }
    }

    /// Waits for the next line of output, and parses it as JSON.
    pub(crate) fn line(&mut self) -> Value {
        let line = self.lines.recv_timeout(PATIENCE);
        let line = line.unwrap_or_else(|error| panic!("no response: {error}; exit: {:?}", self.child.try_wait()));
        serde_json::from_str(&line).unwrap()
    }

    fn ask(&mut self, question: Value) -> Value {
        writeln!(self.stdin, "{question}").unwrap();
        self.line()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// A node of another DHT implementation, controlled through a wrapper script.
pub(crate) struct Foreign {
    process: Process,
    addr: SocketAddr,
}

impl Foreign {
    /// Starts a libtorrent node. Uses `/usr/bin/python3`, because Debian's libtorrent module works only with the system's Python.
    pub(crate) fn libtorrent(bootstrap: &[SocketAddr]) -> Option<Self> {
        Self::start("/usr/bin/python3", &["-c", "import libtorrent"], &["libtorrent_node.py"], bootstrap)
    }

    /// Starts a single libtorrent node with its default rate limit per address.
    pub(crate) fn strict_libtorrent() -> Option<Self> {
        Self::start("/usr/bin/python3", &["-c", "import libtorrent"], &["libtorrent_node.py", "--bans"], &[])
    }

    pub(crate) fn bittorrent_dht(bootstrap: &[SocketAddr]) -> Option<Self> {
        let import = ["--input-type=module", "--eval", "import 'bittorrent-dht'"];
        Self::start("node", &import, &["bittorrent_dht_node.mjs"], bootstrap)
    }

    fn start(interpreter: &str, import: &[&str], script: &[&str], bootstrap: &[SocketAddr]) -> Option<Self> {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let command = || {
            let mut command = Command::new(interpreter);
            command.current_dir(here);
            command
        };
        if !command().args(import).output().is_ok_and(|output| output.status.success()) {
            crate::skip::skip(if interpreter == "node" { "bittorrent-dht from npm" } else { "python3-libtorrent" });
            return None;
        }
        let mut process = Process::start(command().args(script).args(bootstrap.iter().map(ToString::to_string)));
        let port = process.line()["port"].as_u64().unwrap();
        Some(Self { process, addr: ([127, 0, 0, 1], port.try_into().unwrap()).into() })
    }

    fn ask_owned(&mut self, owned: &Owned, mut question: Value) -> Value {
        question["key"] = json!(hex(owned.key.verifying_key().as_bytes()));
        question["seed"] = json!(hex(owned.key.as_bytes()));
        question["salt"] = json!(owned.salt);
        self.process.ask(question)
    }
}

impl Node for Foreign {
    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn put(&mut self, value: &str) -> String {
        self.process.ask(json!({ "do": "put", "value": value }))["target"].as_str().unwrap().to_owned()
    }

    fn get(&mut self, target: &str) -> Option<String> {
        self.process.ask(json!({ "do": "get", "target": target }))["value"].as_str().map(str::to_owned)
    }

    fn put_owned(&mut self, owned: &Owned, seq: i64, value: &str) {
        self.ask_owned(owned, json!({ "do": "put", "seq": seq, "value": value }));
    }

    fn get_owned(&mut self, owned: &Owned, seq: i64) -> Option<(String, i64)> {
        let found = self.ask_owned(owned, json!({ "do": "get", "seq": seq }));
        Some((found["value"].as_str()?.to_owned(), found["seq"].as_i64()?))
    }

    fn announce(&mut self, info_hash: &str) -> SocketAddr {
        let said = self.process.ask(json!({ "do": "announce", "target": info_hash, "port": 6001 }));
        SocketAddr::new(self.addr.ip(), said["port"].as_u64().unwrap().try_into().unwrap())
    }

    fn peers(&mut self, info_hash: &str) -> Vec<SocketAddr> {
        let found = self.process.ask(json!({ "do": "peers", "target": info_hash }));
        found["peers"].as_array().unwrap().iter().map(|peer| peer.as_str().unwrap().parse().unwrap()).collect()
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
