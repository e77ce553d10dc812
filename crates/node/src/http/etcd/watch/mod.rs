//! The Watch service. A task for each stream (`service`) passes requests to the `hub`, and sends what the hub has queued. The `dispatcher`
//! gives the hub access to the history.
//!
//! The events of a watcher are ordered, unique and without gaps, and a response has whole revisions. A watcher whose next change has left
//! the history is cancelled with `compact_revision`.

pub(super) mod dispatcher;
mod hub;
mod index;
mod service;
mod stream;
#[cfg(test)]
mod tests;
mod watcher;

pub(super) use service::serve;
