//! The requests that need an engine, whether or not `sync-peer run` is running.

use serde_json::Value;

use super::event_output::EventPrinter;
use super::setup;
use crate::engine::Keep;
use crate::peer::home::Home;
use crate::peer::request::Request;
use crate::peer::{Error, worker};

/// A temporary engine keeps old versions within `keep`.
pub(super) async fn request_or_run(home: &Home, request: Request, keep: Keep) -> Result<Value, Error> {
    let mut printer = EventPrinter::default();
    worker::request_or_run(home, request, setup::config(keep), Box::new(move |event| printer.print(event))).await
}
