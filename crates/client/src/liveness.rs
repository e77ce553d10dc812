//! Distinguishes a slow node from a silent one, by requests on another connection.

use std::time::Duration;

use hyper::Method;
use hyper::body::Bytes;
use netbelt_wire::defaults::RECONNECT;
use tokio::time::sleep;

use crate::Client;
use crate::http::connection::{ClientError, Response, timed_out, transmission_time};
use crate::http::pool::SMALL_BODY;

pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(3);

/// Returns the additional time for a request with a body of `bytes`. The kernel does not report how much of it has arrived.
pub(crate) const fn upload_time(bytes: usize) -> Duration {
    if bytes > SMALL_BODY { transmission_time(bytes) } else { Duration::ZERO }
}

/// Returns the part of [`upload_time`] that a node gets to pass the body on to the leader and the followers: 8 s for each MiB.
pub(crate) fn replication_time(bytes: usize) -> Duration {
    upload_time(bytes) / 32
}

impl Client {
    /// Runs `exchange`, which sends `bytes` to `node` within the time that it is given. A large body has more than `timeout` as long as
    /// the node is alive.
    #[doc(hidden)]
    pub async fn upload<F>(
        &self,
        node: &str,
        bytes: usize,
        timeout: Duration,
        exchange: impl FnOnce(Duration) -> F,
    ) -> Result<Response, ClientError>
    where
        F: Future<Output = Result<Response, ClientError>>,
    {
        let silence = async {
            sleep(timeout / 8).await;
            Box::pin(self.until_silent(node, timeout)).await;
        };
        tokio::select! {
            biased;
            result = exchange(timeout.saturating_add(upload_time(bytes))) => result,
            () = silence, if bytes > SMALL_BODY => Err(timed_out(node, timeout)),
        }
    }

    /// Returns once `node` has not responded for `limit`.
    pub(crate) async fn until_silent(&self, node: &str, limit: Duration) {
        while tokio::time::timeout(limit, self.until_response(node, limit)).await.is_ok() {
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn until_response(&self, node: &str, limit: Duration) {
        while self.probe(node, limit).await.is_err() {
            sleep(*RECONNECT.end()).await;
        }
    }

    /// Any response counts.
    async fn probe(&self, node: &str, limit: Duration) -> Result<(), ClientError> {
        let route = self.pool.route(node, self.keyring.as_ref());
        let mut connection = match self.pool.take(&route, 0, limit) {
            Some(idle) => idle,
            None => route.connect().await?,
        };
        let response = connection.ask(self.server, Method::GET, "/livez", Bytes::new(), &[], limit).await;
        response.inspect_err(|_| route.clear()).map(|_| route.keep(connection))
    }
}
