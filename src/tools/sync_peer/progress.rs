//! The progress bar for pending downloads.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::command::bar;
use crate::tools::counted;

/// A progress bar that is visible only while downloads are pending.
pub(super) struct Progress {
    is_shown: bool,
    bar: Option<ProgressBar>,
}

impl Progress {
    pub(super) const fn new(is_shown: bool) -> Self {
        Self { is_shown, bar: None }
    }

    /// Updates the bar with the number of files and bytes that remain to be downloaded.
    pub(super) fn show(&mut self, (files, bytes): (usize, u64)) {
        if !self.is_shown || files == 0 {
            if let Some(bar) = self.bar.take() {
                bar::show(None);
                bar.finish_and_clear();
            }
            return;
        }
        let bar = self.bar.get_or_insert_with(|| {
            let bar = ProgressBar::with_draw_target(Some(bytes), ProgressDrawTarget::stderr());
            let style = ProgressStyle::with_template(
                "[{bar:30}] {bytes} of {total_bytes}, {msg} missing, {bytes_per_sec}, {eta} left",
            );
            bar::show(Some(bar.clone()));
            bar.with_style(style.expect("the template is valid").progress_chars("=> "))
        });
        let all = bar.length().unwrap_or_default().max(bytes); // the total may have grown
        bar.set_length(all);
        bar.set_message(counted(files as u64, "file"));
        bar.set_position(all - bytes);
    }
}
