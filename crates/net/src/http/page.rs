//! A read-only server for one HTML page: `GET /` returns the page, and `GET /events` replays a feed and then follows it.

use std::sync::Arc;

use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, StatusCode};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::feed::Feed;
use super::origin;
use super::reply::{Refusal, Reply, no_content, of_type};
use super::server::{self, AsyncHandler};

pub struct Page {
    /// Returns the current HTML of the page.
    pub html: Box<dyn Fn() -> String + Send + Sync>,
    pub content_security_policy: HeaderValue,
    pub feed: Feed,
    /// Names that the server accepts in the `Host` header of loopback requests, in addition to `localhost`.
    pub names: Vec<String>,
}

impl Page {
    /// Starts a task that serves requests on `listener` until `stop` is cancelled.
    pub fn serve(self, listener: TcpListener, stop: CancellationToken) -> JoinHandle<()> {
        self.feed.end_at(stop.clone());
        tokio::spawn(server::serve(listener, Arc::new(self), stop))
    }

    fn route(&self, request: &Request<Incoming>, on_loopback: bool) -> Result<Reply, Refusal> {
        origin::check_client(request, on_loopback, &self.names)?;
        if request.method() == Method::OPTIONS && request.uri().path() == "/" {
            return Ok(no_content()); // HAProxy's default check
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(Refusal::method("GET, HEAD", "this page is read-only"));
        }
        match request.uri().path() {
            "/" => Ok(self.reply()),
            "/events" => self.feed.replay(request),
            _ => Err(Refusal::new(StatusCode::NOT_FOUND, "not found")),
        }
    }

    fn reply(&self) -> Reply {
        let mut reply = of_type("text/html; charset=utf-8", Bytes::from((self.html)()).into());
        let headers = reply.headers_mut();
        headers.insert(CONTENT_SECURITY_POLICY, self.content_security_policy.clone());
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        reply
    }
}

impl AsyncHandler for Arc<Page> {
    async fn answer(&self, request: Request<Incoming>, on_loopback: bool) -> Reply {
        self.route(&request, on_loopback).unwrap_or_else(Refusal::into_reply)
    }
}
