//! Runs many requests with adaptive concurrency.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::command::Failure;

/// Maximum number of chunks of a large value that are stored or fetched concurrently. Each chunk needs a search with up to eight responses
/// in flight. The responses of all these searches must fit into the socket buffer.
const DHT_CHUNKS_AT_ONCE: usize = 64;
/// Initial and minimum number of concurrent requests.
const MIN_CONCURRENCY: usize = 2;
/// A request that takes at least this long lowers the concurrency. The delay indicates a rate limit, so more requests would time out.
const SLOW: Duration = Duration::from_secs(4);

/// Runs `work` concurrently for all items, and returns the results in order. If an item fails, stops and returns the number of finished
/// items together with the error.
pub(in crate::tools) async fn run_all<T, R, F>(
    all: Vec<T>,
    show_progress: bool,
    work: impl Fn(T) -> F,
) -> Result<Vec<R>, (usize, Failure)>
where
    R: Send + 'static,
    F: Future<Output = Result<R, Failure>> + Send + 'static,
{
    let bar = if show_progress { ProgressBar::new(all.len() as u64) } else { ProgressBar::hidden() };
    let style =
        ProgressStyle::with_template("[{bar:30}] {pos}/{len} chunks, {elapsed}").expect("the template is valid");
    let bar = bar.with_style(style.progress_chars("=> ")).with_finish(ProgressFinish::AndClear); // also clears the bar after an error
    let mut results: Vec<Option<R>> = all.iter().map(|_| None).collect();
    let (mut left, mut in_flight, mut done) = (all.into_iter().enumerate(), JoinSet::new(), 0);
    let mut concurrency = MIN_CONCURRENCY;
    loop {
        while in_flight.len() < concurrency
            && let Some((at, one)) = left.next()
        {
            let (began, result) = (Instant::now(), work(one));
            in_flight.spawn(async move { (at, result.await, began.elapsed()) });
        }
        let Some(ended) = in_flight.join_next().await else { break };
        let (at, result, took) = ended.expect("no task is cancelled, and none panics");
        concurrency =
            if took < SLOW { concurrency + 1 } else { concurrency - 1 }.clamp(MIN_CONCURRENCY, DHT_CHUNKS_AT_ONCE);
        results[at] = Some(result.map_err(|failure| (done, failure))?);
        done += 1;
        bar.inc(1);
    }
    Ok(results.into_iter().flatten().collect())
}
