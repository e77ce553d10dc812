//! A fake node with a fixed status, whose event stream the test writes.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};

use netbelt_os::lock::Mutex;
use serde_json::{Value, json};

use crate::common::WAIT_TIMEOUT;

pub(super) struct FakeNode {
    pub(super) addr: SocketAddr,
    /// The first line of each request.
    pub(super) requests: Arc<Mutex<Vec<String>>>,
    streams: Receiver<TcpStream>,
}

impl FakeNode {
    /// Starts a node that leads a cluster of one.
    pub(super) fn start(id: &str, warning: &str) -> Self {
        let status = json!({
            "nodeId": id, "role": "leader", "term": 1, "leaderId": id, "commitIndex": 1, "members": [{ "id": id }],
            "warnings": [warning], "leaderForMs": 1000, "electionReason": warning,
        });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (sender, streams) = mpsc::channel();
        let node = Self { addr: listener.local_addr().unwrap(), requests: Arc::default(), streams };
        let requests = Arc::clone(&node.requests);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let status = status.clone();
                let requests = Arc::clone(&requests);
                let sender = sender.clone();
                std::thread::spawn(move || serve(stream, &status, &requests, &sender));
            }
        });
        node
    }

    /// Waits for a request for `/events`, and returns its connection.
    pub(super) fn stream(&self) -> TcpStream {
        self.streams.recv_timeout(WAIT_TIMEOUT).expect("a request for /events")
    }
}

fn serve(
    mut stream: TcpStream,
    status: &Value,
    requests: &Mutex<Vec<String>>,
    streams: &Sender<TcpStream>,
) -> Option<()> {
    let mut lines = BufReader::new(stream.try_clone().ok()?).lines().map_while(Result::ok);
    loop {
        let request = lines.next()?;
        lines.find(String::is_empty)?;
        requests.lock().push(request.clone());
        if request.contains("/events") {
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n").ok()?;
            return streams.send(stream).ok();
        }
        let body = status.to_string();
        stream.write_all(format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).ok()?;
    }
}
