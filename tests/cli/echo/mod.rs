//! Tests `tcp-echo` with real servers, normal clients and misbehaving clients.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::common::{Process, ProcessResult, Server, WAIT_TIMEOUT, run, system, tcp_echo};

mod bench;
mod cut_replies;
mod faults;
mod half_close;
mod hostile;
mod own_limits;
mod probe;
mod real_clients;
mod relay;
mod rows;
mod running_bench;
mod send;
mod serve;
mod slow_link;
mod socket_options;
mod transfer;
mod unix;

/// Options for a benchmark that ends by itself. It costs little, and is long enough for a reply on a busy machine.
const LIGHT_LOAD: [&str; 6] = ["--warm-up", "0s", "--duration", "2s", "--rate", "100"];

/// Starts `tcp-echo serve` on a free port.
#[track_caller]
fn serving(arguments: &[&str]) -> Server {
    serving_at("127.0.0.1:0", arguments)
}

#[track_caller]
fn serving_at(listen: &str, arguments: &[&str]) -> Server {
    let mut command = tcp_echo();
    command.args(["serve", "--json", "--listen", listen]).args(arguments);
    Server::start(command)
}

#[track_caller]
fn serving_with_file_limit(files: usize, arguments: &[&str]) -> Server {
    let mut command = with_file_limit(files);
    command.args(["serve", "--json", "--listen", "127.0.0.1:0"]).args(arguments);
    Server::start(command)
}

/// Returns a `tcp-echo` command that may open at most `files` files.
fn with_file_limit(files: usize) -> Command {
    let inner = tcp_echo();
    let mut command = Command::new("sh");
    command.args(["-c", &format!("ulimit -n {files}; exec \"$@\""), "sh"]).arg(inner.get_program());
    command.env_remove("RUST_LOG").env_remove("NOTIFY_SOCKET");
    command
}

fn echo(arguments: &[&str]) -> ProcessResult {
    let mut command = tcp_echo();
    command.args(arguments);
    run(command)
}

/// Connects to `addr`, with the standard test timeout for connecting, reading and writing.
#[track_caller]
fn dial(addr: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect_timeout(&addr, WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{addr}: {error}"));
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

#[track_caller]
fn read_bytes(mut stream: &TcpStream, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    stream.read_exact(&mut bytes).unwrap_or_else(|error| panic!("waiting for {len} bytes: {error}"));
    bytes
}

/// Reads until the server closes the connection.
fn read_until_closed(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads UTF-8 text until the server closes the connection.
#[track_caller]
fn read_text_until_closed(stream: &TcpStream) -> String {
    String::from_utf8(read_until_closed(stream).expect("what it says, then the end")).expect("text")
}

/// Sends `bytes` and asserts that the server echoes them.
#[track_caller]
fn assert_echoes(mut stream: &TcpStream, bytes: &[u8]) {
    stream.write_all(bytes).unwrap();
    assert_eq!(read_bytes(stream, bytes.len()), bytes);
}

/// Returns `payload` with a 4-byte length prefix.
fn with_length(payload: &[u8]) -> Vec<u8> {
    [&u32::try_from(payload.len()).unwrap().to_be_bytes(), payload].concat()
}

/// Closes a connection with a TCP reset, as can happen when a process crashes.
fn reset(stream: TcpStream) {
    socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
    drop(stream);
}

fn random_bytes(seed: u64, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    ChaCha8Rng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

/// Writes without reading until a write blocks for 300 ms. Returns the number of bytes written.
fn write_until_stuck(mut stream: &TcpStream, bytes: &mut impl Iterator<Item = Vec<u8>>) -> usize {
    stream.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
    let mut taken = 0;
    for block in bytes {
        let mut rest = block.as_slice();
        while !rest.is_empty() {
            match stream.write(rest) {
                Ok(written) => {
                    taken += written;
                    rest = &rest[written..];
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => return taken,
                Err(error) => panic!("after {taken} bytes: {error}"),
            }
        }
    }
    panic!("it took all {taken} bytes")
}

/// Returns the peak resident memory of a process, in bytes.
fn peak_memory(process: &Process) -> u64 {
    system::peak_memory(process.pid())
}

fn processor_time(process: &Process) -> Duration {
    system::processor_time(process.pid())
}
