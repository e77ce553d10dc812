//! The progress bar.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};
use netbelt_pool::runner::job::Work;

/// Creates the progress bar, initially hidden. Until the total is known, the bar shows the number of jobs read so far.
pub(super) fn hidden_bar(work: &Arc<Work>) -> ProgressBar {
    let work = Arc::clone(work);
    let style = ProgressStyle::with_template("{spinner} {pos} of {read} so far{msg}, {elapsed}")
        .expect("the template is valid")
        .with_key("read", move |_: &ProgressState, to: &mut dyn fmt::Write| {
            let _ = write!(to, "{}", work.state.read());
        });
    ProgressBar::with_draw_target(None, ProgressDrawTarget::hidden()).with_style(style)
}

/// Sets the total number of jobs. The progress bar needs the total, and so does a `--halt` limit that is given as a percentage.
pub(super) fn set_total(bar: &ProgressBar, total: u64, work: &Arc<Work>) {
    let _ = work.state.total.set(total); // has no effect if the total is already set
    let work = Arc::clone(work);
    let left = move |state: &ProgressState, to: &mut dyn fmt::Write| {
        // Exclude skipped jobs and paused time from the estimate.
        let done = state.pos().saturating_sub(work.state.skipped.load(Ordering::Relaxed));
        let time = state.elapsed().saturating_sub(work.local.groups.paused());
        if let Some(left) = time_left(time, done, total.saturating_sub(state.pos())) {
            let _ = write!(to, ", {} left", humantime::format_duration(left));
        }
    };
    let style = ProgressStyle::with_template("[{bar:30}] {pos}/{len}{msg}, {elapsed}{left}");
    bar.set_style(style.expect("the template is valid").progress_chars("=> ").with_key("left", left));
    bar.set_length(total);
}

/// Estimates the remaining time in whole seconds from the average time per finished job. Returns `None` if `done` or `rest` is 0.
fn time_left(time: Duration, done: u64, rest: u64) -> Option<Duration> {
    let seconds = time.as_secs_f64() / done as f64 * rest as f64;
    (done > 0 && rest > 0).then(|| Duration::from_secs(seconds.ceil() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_time_is_estimated_from_finished_jobs() {
        let seconds = Duration::from_secs;
        assert_eq!(time_left(seconds(30), 0, 10), None);
        assert_eq!(time_left(seconds(30), 3, 6), Some(seconds(60)));
        assert_eq!(time_left(seconds(30), 9, 0), None);
    }
}
