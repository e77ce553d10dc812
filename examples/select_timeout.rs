//! `select!` with a timeout: a follower serves requests, and detects that the heartbeats of its leader have stopped.
//!
//!     cargo run --example select_timeout
#![expect(clippy::print_stdout, reason = "the example shows its result")]

use tokio::sync::mpsc;
use tokio::time::{Duration, Instant, sleep, sleep_until};

const TIMEOUT: Duration = Duration::from_secs(2);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let mut heartbeats = count_to(5, Duration::from_millis(500));
    let mut requests = count_to(u32::MAX, Duration::from_millis(700));
    let mut received = 0;

    // The deadline is outside the loop. With `sleep(TIMEOUT)` as a branch, each request would restart the timeout.
    let mut deadline = Instant::now() + TIMEOUT;
    loop {
        // `select!` waits for all branches at once, runs one that is ready, and cancels the others by dropping their futures. A cancelled
        // `recv` loses no message. That is not true of every future: a cancelled `read_exact` loses the bytes that it has read.
        tokio::select! {
            // Of several ready branches, take the first instead of a random one: a queued heartbeat beats the timeout, and a flood of
            // requests cannot delay the timeout.
            biased;
            // A closed channel returns `None`. The pattern then does not match, and `select!` waits for the other branches.
            Some(number) = heartbeats.recv() => {
                println!("heartbeat {number}");
                received += 1;
                deadline = Instant::now() + TIMEOUT;
            }
            () = sleep_until(deadline) => break,
            Some(number) = requests.recv() => println!("  request {number}"),
        }
    }
    // A timeout proves no crash: the leader may only be slow or disconnected.
    println!("no heartbeat for {TIMEOUT:?} after {received} heartbeats: time for an election");
}

/// Stands for a peer that sends the numbers from 1 to `last`, each after a pause.
fn count_to(last: u32, pause: Duration) -> mpsc::Receiver<u32> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        for number in 1..=last {
            sleep(pause).await;
            if sender.send(number).await.is_err() {
                return; // the receiver was dropped
            }
        }
    });
    receiver
}

// raft-node has such a loop as `run_until_stopped` in crates/node/src/net/driver.rs. It adds many timers, the disk and a shutdown. Its
// election timeout is random, so that the followers rarely become candidates together (crates/protocols/src/raft/config.rs).
