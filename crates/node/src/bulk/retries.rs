//! Decides how long a request of a restore or an import is repeated.

use std::time::Duration;

use netbelt_base::backoff::Backoff;
use netbelt_client::http::connection::Response;
use netbelt_client::request::Request;
use netbelt_client::{Client, Error};
use netbelt_wire::defaults::RECONNECT;
use tokio::time::Instant;

pub(crate) const RESTORE: &str = "/restore";

pub(crate) struct Retries {
    timeout: Duration,
    link_deadline: Instant,
    /// Starts again after each failure of the link, because a cluster may need an election once the link works.
    cluster_deadline: Instant,
}

impl Retries {
    /// The cluster has `timeout` to serve the request. A broken or silent link has `link_timeout`, if that is longer.
    pub(crate) fn start(timeout: Duration, link_timeout: Duration) -> Self {
        let now = Instant::now();
        Self { timeout, link_deadline: now + timeout.max(link_timeout), cluster_deadline: now + timeout }
    }

    /// Returns true if there is time for another attempt after `error`.
    pub(crate) fn has_time_after(&mut self, error: &Error) -> bool {
        let now = Instant::now();
        if !is_link_failure(error) {
            return now < self.cluster_deadline;
        }
        self.cluster_deadline = now.min(self.link_deadline) + self.timeout;
        now < self.link_deadline
    }
}

/// Repeats `request` until `retries` has no time left and every node has been tried. `node` counts through the nodes of `client`.
pub(crate) async fn send(
    client: &Client,
    node: &mut usize,
    request: &Request,
    mut retries: Retries,
) -> Result<Response, Error> {
    let is_write = request.path == RESTORE;
    let request = &Request { is_repeatable: true, ..request.clone() };
    let last_node = *node + client.nodes().len();
    let mut backoff = Backoff::new(RECONNECT);
    // A later rejection must not claim that nothing has changed.
    let mut unknown = None;
    loop {
        let addr = &client.nodes()[*node % client.nodes().len()];
        let error = match client.ask(addr, request, client.timeout).await {
            Ok(response) if !matches!(response.status.as_u16(), 408 | 503 | 504) => return Ok(response),
            Ok(response) => Error::of(&response, str::to_owned),
            Err(Error::Connection(error)) if is_write => Error::of_write(error),
            Err(error) => error,
        };
        *node += 1;
        if !may_pass(&error) || (!retries.has_time_after(&error) && *node > last_node) {
            return Err(unknown.unwrap_or(error));
        } else if is_write && error.is_outcome_unknown() {
            unknown.get_or_insert(error);
        }
        backoff.wait().await;
    }
}

/// Returns true if another attempt may succeed.
pub(crate) fn may_pass(error: &Error) -> bool {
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
        let silence = Error::Rejected(408, String::new());
        let no_leader = Error::Unavailable(String::new());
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
