//! `belt-view --web`: serves the page, and sends it one message per frame.

use std::collections::VecDeque;
use std::time::Duration;

use netbelt_base::helpers::at;
use netbelt_cli::{Failure, Output, ready, signals};
use netbelt_client::view::{Frame, POLL_INTERVAL, Watcher};
use netbelt_node::http::monitoring::feed::Feed;
use netbelt_node::http::monitoring::page::Page;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::args::Args;
use super::document::{assemble, content_security_policy};
use crate::tools::node::Listen;

const NAME: &str = "belt-view";
const PAGE: &str = include_str!("page.html");
/// The text in [`PAGE`] that is replaced by the current frame.
const PLACEHOLDER: &str = "FIRST_FRAME";
/// How far the slider of the page goes back.
const HISTORY: Duration = Duration::from_secs(600);
/// Maximum number of open pages. Each new page receives the whole history, which has a few megabytes.
const MAX_PAGES: usize = 32;
/// Number of recent events that are written into the page.
const EMBEDDED_EVENTS: usize = 20;

pub(super) async fn serve(args: &Args, mut watcher: Watcher, output: &Output) -> Result<(), Failure> {
    let stop = signals::stop_token()?;
    let ready_file = args.ready_file.as_deref();
    let listen = args.listen.as_deref();
    let insecure = args.insecure;
    let place =
        Listen { tool: NAME, listen, port: None, default_port: 7070, allows_other_machines: insecure, ready_file };
    let may_be_exposed = |addr| {
        let why = format!(
            "other machines can reach {addr}, and the page has no password. Listen on 127.0.0.1, or pass --insecure"
        );
        if insecure { Ok(()) } else { Err(Failure::usage(why)) }
    };
    let (listener, addr) = place.start(may_be_exposed).await?;
    let Some(first) = stop.run_until_cancelled(watcher.next_frame()).await else { return Ok(()) };
    let feed = Feed::with_limits(HISTORY.div_duration_f64(POLL_INTERVAL) as usize, MAX_PAGES);
    let mut history =
        History { feed, latest: Default::default(), recent_events: VecDeque::new(), start: first.ts.clone() };
    history.push(&first);

    let latest = history.latest.subscribe();
    let host = listen.and_then(|listen| listen.rsplit_once(':')).map(|(host, _)| host.to_owned());
    let template = assemble(PAGE, &[]);
    let page = Page {
        content_security_policy: content_security_policy(&template, ""),
        html: Box::new(move || html(&template, &latest.borrow())),
        feed: history.feed.clone(),
        names: host.into_iter().chain(args.server_name.clone()).collect(),
    };
    page.serve(listener, stop.clone());
    ready::announce(output, NAME, None::<&str>, addr, ready_file)?;
    tracing::info!("open http://{addr} in a browser");
    let end = watcher.end_after(args.duration);
    loop {
        tokio::select! {
            frame = watcher.next_frame() => history.push(&frame),
            () = stop.cancelled() => return Ok(()),
            () = at(end) => return Ok(()),
        }
    }
}

/// The frames of the last ten minutes.
struct History {
    feed: Feed,
    /// The latest frame, with `recent_events` instead of its own events.
    latest: watch::Sender<Value>,
    recent_events: VecDeque<Value>,
    /// Timestamp of the first frame. The page detects from it that belt-view was restarted.
    start: String,
}

impl History {
    fn push(&mut self, frame: &Frame) {
        let events = frame
            .events
            .iter()
            .map(|event| json!({ "event": event.event, "time_us": event.time_us, "ts": event.ts, "text": event.text }));
        let events: Vec<_> = events.collect();
        let mut message = json!(frame);
        message["start"] = json!(self.start);
        message["events"] = json!(events);
        self.feed.tell("frame", &message);
        self.recent_events.extend(events);
        self.recent_events.drain(..self.recent_events.len().saturating_sub(EMBEDDED_EVENTS));
        message["events"] = json!(self.recent_events);
        self.latest.send_replace(message);
    }
}

/// Returns the page with `frame` in it. Each `<` is escaped, so that no text from a node can end the element that holds the frame.
fn html(template: &str, frame: &Value) -> String {
    template.replacen(PLACEHOLDER, &frame.to_string().replace('<', "\\u003c"), 1)
}
