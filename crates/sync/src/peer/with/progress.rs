//! The agent reports the work that it has left in lines of its stderr.

use std::io::Write;
use std::time::Duration;

use tokio::time::Instant;

use crate::peer::status::Amount;

const PREFIX: &str = "left: ";
const INTERVAL: Duration = Duration::from_millis(100);

/// Returns a function that prints its argument, at a limited rate.
pub(super) fn reporter() -> impl FnMut(Amount) {
    let mut last = None::<Instant>;
    let mut is_idle = true;
    move |left| {
        let was_idle = std::mem::replace(&mut is_idle, left.files == 0);
        if was_idle != is_idle || (!is_idle && last.is_none_or(|at| at.elapsed() >= INTERVAL)) {
            last = Some(Instant::now());
            let line = format!("{PREFIX}{}\n", serde_json::to_string(&left).expect("an amount is JSON"));
            let _ = netbelt_base::stdio::stderr().write_all(line.as_bytes()); // the caller may have ended
        }
    }
}

pub(super) fn parse(line: &str) -> Option<Amount> {
    serde_json::from_str(line.strip_prefix(PREFIX)?).ok()
}
