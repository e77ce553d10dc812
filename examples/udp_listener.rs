//! Prints UDP datagrams, and acknowledges each one.
//!
//!     cargo run --example udp_listener 127.0.0.1:9000
//!     udp-send 127.0.0.1:9000 hello --wait-reply 1s
#![expect(clippy::print_stdout, reason = "the example shows its result")]

use std::net::UdpSocket;

use anyhow::{Context, Result};

/// A read discards the part of a datagram that does not fit into the buffer. UDP's length field has 16 bits, so this is enough.
const BUFFER_SIZE: usize = 65_535;

fn main() -> Result<()> {
    let addr = std::env::args().nth(1).context("usage: udp_listener HOST:PORT")?;
    // UDP has no connections, and so no `accept` and no task for each client: one socket receives from all senders.
    let socket = UdpSocket::bind(&addr).with_context(|| format!("cannot listen on {addr}"))?;
    // With port 0, the kernel chooses a free port.
    println!("ready on {}", socket.local_addr()?);

    let mut buffer = vec![0; BUFFER_SIZE];
    loop {
        // Each read returns exactly one datagram, so messages need no framing. A length of 0 is an empty datagram, not the end.
        let (len, sender) = socket.recv_from(&mut buffer)?;
        let payload = &buffer[..len];

        // The payload can be any bytes. Unescaped, they could control the terminal.
        println!("Received {len} bytes from {sender}: {}", payload.escape_ascii());

        // UDP has no flow control. While this loop is busy, the kernel queues datagrams, and drops them when its buffer is full. The
        // network can also lose, duplicate or reorder them. Only a reply proves an arrival, and the reply can be lost too.
        if let Err(error) = socket.send_to(format!("got {len}").as_bytes(), sender) {
            // One unreachable sender must not end the service for the others.
            eprintln!("cannot reply to {sender}: {error}");
        }
    }
}

// udp-listen adds, in crates/udp/src: many datagrams for each system call (receiver.rs), output on other threads (listener/mod.rs),
// multicast (group.rs), and sequence numbers that measure loss, reordering and jitter (stamp.rs, runs.rs).
