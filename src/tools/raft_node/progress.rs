//! The progress bar of the commands that read or convert a backup.

use std::io::{self, IsTerminal};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use netbelt_cli::{Output, bar};

/// Shows the bar on a terminal until it is dropped.
pub(super) struct Bar(ProgressBar);

impl Bar {
    pub(super) fn new(output: &Output) -> Self {
        let shown = io::stderr().is_terminal() && !output.is_json() && tracing::enabled!(tracing::Level::INFO);
        let target = if shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let style = ProgressStyle::with_template("{msg:9} [{bar:30}] {percent} %, {eta} left");
        let style = style.expect("the template is valid").progress_chars("=> ");
        let progress = ProgressBar::with_draw_target(None, target).with_style(style);
        bar::show(Some(progress.clone()));
        Self(progress)
    }

    /// Returns a [`Progress`](netbelt_node::raft::admin::progress::Progress) for another thread. It is cheap enough to be called for each key.
    pub(super) fn reporter(&self) -> impl FnMut(&'static str, u64, u64) + Send + use<> {
        let progress = self.0.clone();
        let mut current = "";
        let mut next = 0;
        move |step, done, total| {
            if step != current && !progress.is_finished() {
                current = step;
                next = 0;
                progress.set_length(total);
                progress.set_message(step);
                progress.reset();
            }
            if done >= next {
                next = done + total / 1000;
                progress.set_position(done);
            }
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        bar::show(None);
        self.0.finish_and_clear();
    }
}
