//! The routes for monitoring, which the nodes of all protocols serve.

use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, StatusCode};
use netbelt_client::documents::{HEALTHY, Health};
use netbelt_protocols::protocol::Protocol;
use serde::Serialize;

use super::feed::Feed;
use crate::http::exchange::machine::inspect_with_timeout;
use crate::net::driver::Handle;
use crate::net::writer::DiskMetrics;
use crate::reply::{Refusal, Reply, json, of_type};

pub(crate) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
pub(crate) const CATCHING_UP: &str = "this node has not applied the data of its cluster yet";

/// The state of a node outside its machine `P`. `halted` is the error that has halted the node.
pub(crate) trait Monitored<P>: Clone + Send + Sync + 'static {
    type Status: Serialize + Send + 'static;

    fn status_of(&self, machine: &P, halted: Option<&str>) -> Self::Status;
    fn health_of(&self, machine: &P, halted: Option<&str>) -> Health;
    /// Returns the reason why a healthy node cannot answer a read.
    fn read_fault(&self, _machine: &P) -> Option<String> {
        None
    }
    /// Returns the metrics in the OpenMetrics text format.
    fn metrics_of(&self, machine: &P, is_halted: bool) -> String;
    fn disk(&self) -> Option<&DiskMetrics>;
}

pub(crate) fn lag_warning(member: impl std::fmt::Display) -> String {
    format!("{member} stays behind. Check its disk, and the bandwidth and MTU of its link to the leader")
}

pub(crate) fn handles_path(path: &str) -> bool {
    matches!(path, "/status" | "/events" | "/health" | "/livez" | "/readyz" | "/metrics")
}

/// Handles `GET` of a path for which [`handles_path`] is true.
pub(crate) async fn get<P: Protocol>(
    request: &Request<Incoming>,
    (handle, feed): (&Handle<P>, &Feed),
    info: &impl Monitored<P>,
    halted: Option<String>,
) -> Result<Reply, Refusal> {
    let own = info.clone();
    let fault = match request.uri().path() {
        "/events" => return feed.start(request),
        "/metrics" => {
            let text = inspect_with_timeout(handle, move |machine| own.metrics_of(machine, halted.is_some())).await?;
            return Ok(of_type(OPEN_METRICS, Bytes::from(text).into()));
        }
        "/status" => {
            let status = inspect_with_timeout(handle, move |machine| own.status_of(machine, halted.as_deref())).await?;
            return Ok(json(StatusCode::OK, &feed.with_times(status, info.disk())));
        }
        // `/livez` succeeds even without a leader or with a stalled disk, because a restart would fix neither.
        "/livez" => None,
        path => {
            let needs_data = path == "/readyz";
            let fault = move |machine: &P| {
                let fault = own.health_of(machine, halted.as_deref()).into_fault();
                if fault.is_none() && needs_data { own.read_fault(machine) } else { fault }
            };
            inspect_with_timeout(handle, fault).await?
        }
    };
    Ok(json(health_status(fault.is_none()), &serde_json::json!({ "status": fault.as_deref().unwrap_or(HEALTHY) })))
}

pub(crate) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns milliseconds, to the microsecond.
pub(crate) fn fractional_ms(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}

pub(crate) const fn health_status(is_healthy: bool) -> StatusCode {
    if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Returns the method of a request, with `GET` for `HEAD`. hyper omits the body.
pub(crate) fn method_of<B>(request: &Request<B>) -> Method {
    if request.method() == Method::HEAD { Method::GET } else { request.method().clone() }
}
