//! A worker pool made of two channels: three workers double nine numbers, as in `worker-pool demo --workers 3 --jobs 9`.
//!
//!     cargo run --example channel_pool
#![expect(clippy::print_stdout, reason = "the example shows its result")]

use std::sync::Arc;

use tokio::sync::{Mutex, mpsc};
use tokio::time::{Duration, sleep};

const WORKERS: usize = 3;

struct Done {
    worker: usize,
    job: u64,
    result: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    // `send` waits while a channel is full, so a fast producer cannot fill the memory (backpressure).
    let (job_sender, jobs) = mpsc::channel(2);
    let (result_sender, mut results) = mpsc::channel(2);

    // A channel has one receiver. The workers share it, so each job goes to exactly one idle worker.
    let jobs = Arc::new(Mutex::new(jobs));
    for worker in 1..=WORKERS {
        // A panic would end only this task, and lose its job. To notice that, await the handle that `spawn` returns.
        tokio::spawn(work(worker, Arc::clone(&jobs), result_sender.clone()));
    }
    // A channel closes when its last sender is dropped. Without this line, the loop over the results would never end.
    drop(result_sender);

    // The producer needs its own task. If `main` sent all jobs before it read a result, both channels would fill up: a deadlock.
    tokio::spawn(async move {
        for job in 1..=9 {
            job_sender.send(job).await.expect("main keeps the receiver");
        }
        // The shutdown starts here: `job_sender` is dropped, the workers finish the queue and return, and `results` closes.
    });

    // The results arrive in the order in which the jobs finish.
    while let Some(Done { worker, job, result }) = results.recv().await {
        println!("worker {worker}: job {job} -> {result}");
    }
}

async fn work(worker: usize, jobs: Arc<Mutex<mpsc::Receiver<u64>>>, results: mpsc::Sender<Done>) {
    loop {
        // This statement releases the lock at its end. `while let` would hold it during the job, so only one job would run at a time.
        let Some(job) = jobs.lock().await.recv().await else { return };
        sleep(Duration::from_millis(400 / (job + 1))).await; // stands for a request or a command
        results.send(Done { worker, job, result: job * 2 }).await.expect("main reads all results");
    }
}

// worker-pool has this loop as `run_jobs` in crates/pool/src/lib.rs. It adds results in the order of the jobs (reorder.rs), a variable
// number of workers (size.rs), and commands with timeouts (process.rs). examples/pool.rs uses that pool as a library.
