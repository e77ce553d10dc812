//! Clients that send too much to a node with 128 MiB of memory.

use std::assert_matches;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use tokio::time::timeout;

use super::client::{Grpc, Proto, proto};
use crate::common::cluster::Cluster;
use crate::common::{TestNode, WAIT_TIMEOUT, data_dir, node_in, with_128_mib};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const CONNECTIONS: usize = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Returns the frames that open `stream` and send `body`.
fn begin(stream: u32, method: &str, body: &[u8]) -> Vec<u8> {
    // The numbers are those of HPACK's static table: POST, http, :path, :authority and content-type.
    let path = format!("/etcdserverpb.{method}");
    let start = [0x83, 0x86, 4, path.len() as u8];
    let headers = [&start, path.as_bytes(), b"\x01\x09localhost\x0f\x10\x10application/grpc"].concat();
    let mut frames = frame(HEADERS, END_HEADERS, stream, &headers);
    for chunk in body.chunks(16_384) {
        frames.extend_from_slice(&frame(DATA, 0, stream, chunk));
    }
    frames
}

fn call(stream: u32, method: &str, message: &Proto) -> Vec<u8> {
    [begin(stream, method, &message.framed()), frame(DATA, END_STREAM, stream, &[])].concat()
}

fn reset(stream: u32) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())
}

fn streams(count: u32, each: impl Fn(u32) -> Vec<u8>) -> Vec<u8> {
    (0..count).map(|number| each(2 * number + 1)).collect::<Vec<_>>().concat()
}

pub(super) fn small_node(dir: &tempfile::TempDir) -> Option<TestNode> {
    let node = TestNode::start(with_128_mib(&node_in(dir.path(), "n1"))?);
    node.wait_healthy();
    Some(node)
}

/// Sends `frames` on several connections, which read nothing. Meanwhile, each `probe` of another client must succeed.
async fn flood(node: &TestNode, what: &str, frames: &[u8], probe: (&str, &Proto)) {
    let bytes = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[]), frames].concat();
    let senders = [(); CONNECTIONS].map(|()| {
        let mut socket = TcpStream::connect(node.addr).unwrap();
        let bytes = bytes.clone();
        socket2::SockRef::from(&socket).set_send_buffer_size(64 << 10).unwrap();
        socket.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
        // The node may stop reading, or close the connection.
        std::thread::spawn(move || (socket.write_all(&bytes), socket))
    });
    let other = Grpc::connect(node.addr).await.unwrap();
    let mut after_the_end = 0;
    while after_the_end < 20 {
        let answer = timeout(WAIT_TIMEOUT, other.call(probe.0, probe.1)).await;
        assert_matches!(answer, Ok(Ok(_)), "{what}: {answer:?}\n{}", node.process.err.text());
        after_the_end += usize::from(senders.iter().all(std::thread::JoinHandle::is_finished));
    }
    eprintln!("{what}: the peak is {} MiB", node.peak_memory() >> 20);
}

#[tokio::test]
#[ignore = "slow"]
async fn floods_leave_the_node_serving_within_its_memory() {
    let dir = data_dir();
    let Some(node) = small_node(&dir) else { return };
    node.set("large", &"x".repeat(1_000_000));
    let put = proto(1, "k").with(2, "v");
    let watch = proto(1, proto(1, "idle")).framed();
    let unfinished = &proto(1, vec![0; 1 << 20]).framed()[..60_000];
    let endless_headers = [frame(HEADERS, 0, 1, &[0x83]), frame(CONTINUATION, 0, 1, &[0x90; 1000]).repeat(2000)];
    for (what, frames) in [
        ("idle streams", streams(12_000, |id| begin(id, "KV/Put", &[]))),
        ("watch streams", streams(5000, |id| begin(id, "Watch/Watch", &watch))),
        ("watchers", streams(20, |id| begin(id, "Watch/Watch", &watch.repeat(4000)))),
        ("resets", streams(12_000, |id| [call(id, "KV/Put", &put), reset(id)].concat())),
        ("pings", frame(PING, 0, 0, &[0; 8]).repeat(100_000)),
        ("settings", frame(SETTINGS, 0, 0, &[]).repeat(100_000)),
        ("headers", endless_headers.concat()),
        ("unfinished messages", streams(600, |id| begin(id, "KV/Put", unfinished))),
        ("unread responses", streams(500, |id| call(id, "KV/Range", &proto(1, "large")))),
    ] {
        flood(&node, what, &frames, ("KV/Put", &put)).await;
    }
}

/// A decoded transaction takes fifty times the memory of its message, and a write stays in the node after its client has cancelled it.
#[tokio::test]
#[ignore = "slow"]
async fn requests_that_wait_for_a_leader_stay_within_the_memory() {
    let mut cluster = Cluster::of_three();
    cluster.node(0).set("k", "v");
    for number in 0..3 {
        cluster.kill(number);
    }
    let Some(node) = with_128_mib(&cluster.command(0)).map(TestNode::start) else { return };
    let repeated = |count, operation: &Proto| (0..count).fold(Proto::default(), |txn, _| txn.with(2, operation));
    let txn = repeated(9, &proto(4, repeated(65, &proto(1, proto(1, "k")))));
    let probe = ("Cluster/MemberList", &Proto::default());
    flood(&node, "transactions", &streams(300, |id| call(id, "KV/Txn", &txn)), probe).await;
    let put = proto(1, "k").with(2, vec![0; 60_000]);
    let cancel_earlier = |id: u32| [call(id, "KV/Put", &put), id.checked_sub(4).map_or_default(reset)].concat();
    flood(&node, "cancelled writes", &streams(600, cancel_earlier), probe).await;
}

#[tokio::test]
async fn bad_message_gets_a_status_and_the_connection_stays() {
    let dir = data_dir();
    let Some(node) = small_node(&dir) else { return };
    let grpc = Grpc::connect(node.addr).await.unwrap();
    let nested = (0..3000).fold(Proto::default(), |inner, _| proto(2, proto(4, inner)));
    let many = (0..100_000).fold(Proto::default(), |txn, _| txn.with(2, ""));
    for (method, message, code, why) in [
        ("KV/Put", proto(1, "k").with(2, vec![0; 3 << 20]), 8, "larger than max"),
        ("KV/Put", proto(1, "k").with(2, vec![0; 1_600_000]), 3, "request is too large"),
        ("KV/Txn", nested, 13, "nested more than"),
        ("KV/Txn", many, 13, "too many elements"),
        ("KV/Txn", proto(2, [0xff]), 13, "not valid protobuf"),
        ("Auth/UserRename", proto(1, "ada"), 12, "does not implement"),
    ] {
        let error = grpc.call(method, &message).await.unwrap_err().to_string();
        assert!(error.starts_with(&format!("code {code}: ")) && error.contains(why), "{why}: {error}");
    }
    assert_eq!(grpc.call("KV/Put", &proto(1, "k")).await.unwrap().get(1).number(3), 2, "the first change");
}
