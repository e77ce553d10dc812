//! Mock DHT nodes, which imitate programs that are not installed and let tests inspect raw datagrams.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_bencode::value::Value;

pub(crate) type Dict = HashMap<Vec<u8>, Value>;

pub(crate) fn dict<const N: usize>(fields: [(&str, Value); N]) -> Dict {
    fields.into_iter().map(|(key, value)| (key.as_bytes().to_vec(), value)).collect()
}

pub(crate) fn bytes(bytes: impl AsRef<[u8]>) -> Value {
    Value::Bytes(bytes.as_ref().to_vec())
}

/// Returns the value of `key` if it is a byte string.
pub(crate) fn at<'a>(dict: &'a Dict, key: &str) -> Option<&'a [u8]> {
    match dict.get(key.as_bytes())? {
        Value::Bytes(bytes) => Some(bytes),
        Value::Int(_) | Value::List(_) | Value::Dict(_) => None,
    }
}

pub(crate) fn inner<'a>(message: &'a Dict, key: &str) -> &'a Dict {
    match message.get(key.as_bytes()) {
        Some(Value::Dict(dict)) => dict,
        other => panic!("no dictionary at {key}: {other:?}"),
    }
}

pub(crate) fn decode(datagram: &[u8]) -> Dict {
    match serde_bencode::from_bytes(datagram) {
        Ok(Value::Dict(dict)) => dict,
        other => panic!("no dictionary: {other:?}"),
    }
}

/// Encodes a contact in the compact format of the `nodes` field.
pub(crate) fn contact(id: [u8; 20], addr: SocketAddr) -> Vec<u8> {
    let SocketAddr::V4(v4) = addr else { panic!("{addr} is not of IPv4") };
    [&id[..], &v4.ip().octets(), &v4.port().to_be_bytes()].concat()
}

/// A mock DHT node that stops when it is dropped. For each query, a callback chooses a response (`r`), an error (`e`) or no reply.
pub(crate) struct Raw {
    pub(crate) addr: SocketAddr,
    /// The datagrams that the node has received.
    pub(crate) heard: mpsc::Receiver<Vec<u8>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Raw {
    pub(crate) fn start(
        mut answer: impl FnMut(&[u8], &Dict) -> Option<(&'static str, Value)> + Send + 'static,
    ) -> Self {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
        let addr = socket.local_addr().unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let ((sender, heard), stopped) = (mpsc::channel(), stop.clone());
        let thread = thread::spawn(move || {
            let mut buffer = [0; 4096];
            while !stopped.load(Ordering::Relaxed) {
                let (len, from) = match socket.recv_from(&mut buffer) {
                    Ok(received) => received,
                    Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                    Err(error) => panic!("{error}"),
                };
                let _ = sender.send(buffer[..len].to_vec());
                let query = decode(&buffer[..len]);
                if at(&query, "y") != Some(b"q") {
                    continue;
                }
                if let Some((kind, content)) = answer(at(&query, "q").unwrap(), inner(&query, "a")) {
                    let fields = [("t", bytes(at(&query, "t").unwrap())), ("y", bytes(kind)), (kind, content)];
                    socket.send_to(&serde_bencode::to_bytes(&Value::Dict(dict(fields))).unwrap(), from).unwrap();
                }
            }
        });
        Self { addr, heard, stop, thread: Some(thread) }
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.take().unwrap().join();
        assert!(ended.is_ok() || thread::panicking(), "a node made by hand has failed");
    }
}

/// Sends a query to `node`, and returns the raw response.
pub(crate) fn ask(node: SocketAddr, transaction: &[u8], method: &str, args: Dict) -> Vec<u8> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    socket.set_read_timeout(Some(crate::program::PATIENCE)).unwrap();
    let fields = [("t", bytes(transaction)), ("y", bytes("q")), ("q", bytes(method)), ("a", Value::Dict(args))];
    socket.send_to(&serde_bencode::to_bytes(&Value::Dict(dict(fields))).unwrap(), node).unwrap();
    let mut buffer = [0; 4096];
    loop {
        let len = socket.recv(&mut buffer).expect("it answers");
        // Skip any queries that the node sends before its response.
        if at(&decode(&buffer[..len]), "y") != Some(b"q") {
            return buffer[..len].to_vec();
        }
    }
}
