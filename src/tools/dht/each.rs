//! Many requests, several at a time.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::cli::Failure;
use crate::defaults::DHT_CHUNKS_AT_ONCE;

/// The number of requests at a time in the beginning, and the lowest number.
const FEWEST: usize = 2;
/// A request that takes longer has waited in the queue for a node that accepts few queries. More requests at a time would only time out there.
const SLOW: Duration = Duration::from_secs(4);

/// Does `work` for each of these, and gives what comes of it, in order. `live` draws a bar on stderr. At the first failure it ends,
/// and tells how many were done by then.
pub(in crate::tools) async fn each<T, R, F>(
    all: Vec<T>,
    live: bool,
    work: impl Fn(T) -> F,
) -> Result<Vec<R>, (usize, Failure)>
where
    R: Send + 'static,
    F: Future<Output = Result<R, Failure>> + Send + 'static,
{
    let bar = if live { ProgressBar::new(all.len() as u64) } else { ProgressBar::hidden() };
    let style =
        ProgressStyle::with_template("[{bar:30}] {pos}/{len} chunks, {elapsed}").expect("the template is valid");
    let bar = bar.with_style(style.progress_chars("=> ")).with_finish(ProgressFinish::AndClear); // however it ends
    let mut results: Vec<Option<R>> = all.iter().map(|_| None).collect();
    let (mut left, mut under_way, mut done) = (all.into_iter().enumerate(), JoinSet::new(), 0);
    let mut at_once = FEWEST;
    loop {
        while under_way.len() < at_once
            && let Some((at, one)) = left.next()
        {
            let (began, result) = (Instant::now(), work(one));
            under_way.spawn(async move { (at, result.await, began.elapsed()) });
        }
        let Some(ended) = under_way.join_next().await else { break };
        let (at, result, took) = ended.expect("no task is cancelled, and none panics");
        at_once = if took < SLOW { at_once + 1 } else { at_once - 1 }.clamp(FEWEST, DHT_CHUNKS_AT_ONCE);
        results[at] = Some(result.map_err(|failure| (done, failure))?);
        done += 1;
        bar.inc(1);
    }
    Ok(results.into_iter().flatten().collect())
}
