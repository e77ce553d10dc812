//! Counts primes on four workers, and prints the results in the order of the jobs.
//!
//! Run it with `cargo run --example pool`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::num::NonZeroUsize;

use netbelt::pool::Pool;

fn is_prime(number: &u32) -> bool {
    (2..=number.isqrt()).all(|divisor| !number.is_multiple_of(divisor))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let pool = Pool::new(NonZeroUsize::new(4).unwrap()).keep_order();
    let (mut jobs, mut results) =
        pool.start(|_worker, limit: u32| async move { (limit, (2..limit).filter(is_prime).count()) })?;
    // `submit` waits while the queue is full, so it needs its own task. The pool ends when `jobs` is dropped.
    tokio::spawn(async move {
        for limit in [100_000, 10_000, 1000, 100, 10] {
            jobs.submit(limit).await.expect("the pool runs");
        }
    });
    while let Some(done) = results.next().await {
        let (limit, primes) = done.result;
        println!("job {}: {primes} primes below {limit}", done.number);
    }
    Ok(())
}
