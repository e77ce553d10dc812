//! Decides how long a request of a restore or an import is repeated.

use std::time::Duration;

use tokio::time::Instant;

use netbelt_client::Error;

pub(super) struct Retries {
    timeout: Duration,
    link_deadline: Instant,
    /// Starts again after each failure of the link, because a cluster may need an election once the link works.
    cluster_deadline: Instant,
}

impl Retries {
    /// The cluster has `timeout` to serve the request. A broken or silent link has `link_timeout`, if that is longer.
    pub(super) fn start(timeout: Duration, link_timeout: Duration) -> Self {
        let now = Instant::now();
        Self { timeout, link_deadline: now + timeout.max(link_timeout), cluster_deadline: now + timeout }
    }

    /// Returns true if there is time for another attempt after `error`.
    pub(super) fn has_time_after(&mut self, error: &Error) -> bool {
        let now = Instant::now();
        if !is_link_failure(error) {
            return now < self.cluster_deadline;
        }
        self.cluster_deadline = now.min(self.link_deadline) + self.timeout;
        now < self.link_deadline
    }
}

/// Returns true if another attempt may succeed.
pub(super) fn may_pass(error: &Error) -> bool {
    error.is_temporary() || is_link_failure(error)
}

/// A node answers 408 if the link was silent in the middle of a body.
fn is_link_failure(error: &Error) -> bool {
    matches!(error, Error::Connection(error) | Error::Unanswered(error) if error.is_link_failure())
        || matches!(error, Error::Silent(..) | Error::Rejected(408, _))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn cluster_has_its_whole_timeout_after_a_silence() {
        let second = Duration::from_secs(1);
        let (silence, no_leader) = (Error::Rejected(408, String::new()), Error::Unavailable(String::new()));
        assert!(may_pass(&silence) && !may_pass(&Error::Rejected(400, String::new())));
        let mut retries = Retries::start(5 * second, 60 * second);
        for (seconds, error, has_time) in [
            (30, &silence, true),
            (4, &no_leader, true),
            (2, &no_leader, false),
            (23, &silence, true),
            (2, &silence, false),
        ] {
            tokio::time::advance(seconds * second).await;
            assert_eq!(retries.has_time_after(error), has_time, "after {seconds} s more");
        }
    }
}
