//! Runs a protocol of your own over real UDP: five nodes on loopback agree on the largest number. The protocol is in `machine.rs`, and
//! `tests/gossip` runs the same code in the simulator.
//!
//! Run it with `cargo run --example gossip`.
#![expect(clippy::print_stdout, reason = "the example shows its result")]

#[expect(dead_code, reason = "only the tests use the disk")]
mod machine;

use std::time::Duration;

use machine::{Gossip, Raise, Raised};
use netbelt::protocol::{Driver, NoJournal, Udp};

const NODES: usize = 5;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let loopback = ["127.0.0.1:0".parse()?];
    let sockets = (0..NODES).map(|_| Udp::bind("loopback", &loopback)).collect::<Result<Vec<_>, _>>()?;
    let addrs = sockets.iter().map(Udp::local_addr).collect::<Result<Vec<_>, _>>()?;
    let (events, mut raised) = tokio::sync::mpsc::unbounded_channel();
    for (seed, udp) in (1..).zip(sockets) {
        let own = udp.local_addr()?;
        let events = events.clone();
        let machine = Gossip::new(addrs.iter().copied().filter(|addr| *addr != own), seed);
        let on_event = move |event| _ = events.send((own, event));
        // The driver owns the machine, runs its timers and sends its messages. The handle passes it datagrams and commands.
        let (mut driver, handle) = Driver::new(machine, seed, Duration::ZERO, NoJournal, udp.clone(), on_event);
        tokio::spawn(async move { driver.run(Default::default()).await });
        handle.start().await?;
        if own == addrs[0] {
            handle.request(Raise(42)).await?;
        }
        tokio::spawn(async move { udp.receive(&handle).await });
    }
    for _ in 0..NODES {
        if let Some((node, Raised(number))) = raised.recv().await {
            println!("{node} knows {number}");
        }
    }
    Ok(())
}
