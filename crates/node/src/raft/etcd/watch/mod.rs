//! The Watch service, on the engine in `watch`. A task for each call (`service`) passes requests to its `stream`, and sends the
//! responses that the stream has queued.
//!
//! The events of a watcher are ordered, unique and without gaps, and a response has whole revisions. A watcher that may have missed a
//! change is cancelled with `compact_revision`.

pub(super) mod dispatcher;
mod page;
mod service;
mod stream;
#[cfg(test)]
mod tests;
mod watcher;

pub(super) use service::serve;
