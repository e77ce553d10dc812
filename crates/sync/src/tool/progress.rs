//! The progress bar of `run`, `once`, `restore` and `verify`.

use std::sync::{Arc, MutexGuard};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use netbelt_base::helpers::counted;
use netbelt_cli::bar;
use netbelt_os::lock::Mutex;

use crate::peer::status::{Amount, Progress};

/// A bar that is visible while work is left. Without a terminal, it does nothing.
#[derive(Clone, Default)]
pub(super) struct Bar(Option<Arc<Mutex<State>>>);

#[derive(Default)]
struct State {
    /// The work that is left here, and on the other side of `--with`.
    left: [Amount; 2],
    shown: Option<ProgressBar>,
}

impl Bar {
    pub(super) fn new(is_shown: bool) -> Self {
        Self(is_shown.then(Arc::default))
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        Some(self.0.as_ref()?.lock())
    }

    pub(super) fn show(&self, left: Amount) {
        if let Some(mut state) = self.state() {
            state.set(0, left);
        }
    }

    /// Returns the function through which a partner reports. It does not keep the bar on the screen.
    pub(super) fn for_partner(&self) -> Option<Progress> {
        let state = Arc::downgrade(self.0.as_ref()?);
        Some(Arc::new(move |left| {
            if let Some(mut state) = Self(state.upgrade()).state() {
                state.set(1, left);
            }
        }))
    }

    /// Takes the bar off the screen while `print` runs.
    pub(super) fn hidden<T>(&self, print: impl FnOnce() -> T) -> T {
        match self.state().and_then(|state| state.shown.clone()) {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    pub(super) fn clear(&self) {
        if let Some(mut state) = self.state() {
            *state = State::default();
        }
    }
}

impl State {
    fn set(&mut self, side: usize, left: Amount) {
        let before = std::mem::replace(&mut self.left[side], left);
        let [here, there] = self.left;
        let files = here.files.saturating_add(there.files);
        let bytes = here.bytes.saturating_add(there.bytes);
        if files == 0 {
            *self = Self::default();
            return;
        }
        let bar = self.shown.get_or_insert_with(|| {
            let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::stderr());
            let style = ProgressStyle::with_template(
                "[{wide_bar}] {bytes} of {total_bytes}, {bytes_per_sec}, {msg} and {eta} left",
            );
            bar::show(Some(bar.clone()));
            bar.with_style(style.expect("the template is valid").progress_chars("=> "))
                .with_message(counted(files, "file"))
        });
        let all = bar.length().unwrap_or_default().saturating_add(left.bytes.saturating_sub(before.bytes));
        bar.update(|state| {
            state.set_len(all);
            state.set_pos(all.saturating_sub(bytes));
        });
        bar.set_message(counted(files, "file"));
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if let Some(bar) = self.shown.take() {
            bar::show(None);
            bar.finish_and_clear();
        }
    }
}
