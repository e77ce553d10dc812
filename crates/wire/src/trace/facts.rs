//! Describes the states of nodes, and messages, as named values. Their order needs serde_json's `preserve_order`.

use serde_json::{Map, Value};

/// Named values, in display order.
pub type Facts = Map<String, Value>;

/// Names of the built-in trace events. A [`Look`] must not use these names.
const RESERVED_EVENTS: [&str; 13] =
    ["trace", "send", "deliver", "drop", "persist", "crash", "wipe", "start", "pause", "cut", "join", "heal", "line"];
/// Field names that the trace adds to every `Look`. The facts of a `Look` must not use these names.
const RESERVED_LOOK_FIELDS: [&str; 4] = ["time_us", "step", "event", "id"];
/// Field names that the trace adds to every message. The facts of a `Label` must not use these names.
const RESERVED_MESSAGE_FIELDS: [&str; 8] = ["time_us", "step", "event", "msg", "from", "to", "type", "why"];

/// A named group of values ("facts") from a node's state. When one value changes, the trace records the whole group as one event.
///
/// The name of the group determines how `netsim draw` shows it:
/// - `role` is drawn as a band on the node's timeline. The fact `state` selects the colour, and `leader`, `candidate` and `follower` get
///   Raft's colours. If the group also has the numeric fact `voters`, the trace's messages are drawn as Raft messages.
/// - `commit` is drawn as the node's commit index. It needs the numeric fact `commit`.
/// - `log` is drawn as a log under the timeline. It needs the fact `entries` and the numeric facts `first` and `keep`.
/// - Any other group, or a group that lacks a required fact, is drawn as a mark that lists the values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Look {
    #[doc(hidden)]
    pub event: &'static str,
    #[doc(hidden)]
    pub facts: Facts,
}

impl Look {
    /// Creates a group of named values that appears in the trace under the name `event`.
    ///
    /// # Panics
    /// Panics if `event` is a reserved name: `trace`, `send`, `deliver`, `drop`, `persist`, `crash`, `wipe`, `start`, `pause`, `cut`,
    /// `join`, `heal` or `line`. Also panics if a fact is named `time_us`, `step`, `event` or `id`.
    pub fn new(event: &'static str, facts: Facts) -> Self {
        assert!(
            !RESERVED_EVENTS.contains(&event),
            "a trace has its own meaning for {event}: call what is seen by another name"
        );
        assert_not_reserved(&facts, &RESERVED_LOOK_FIELDS);
        Self { event, facts }
    }
}

/// The description of a message in a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    #[doc(hidden)]
    pub kind: &'static str,
    #[doc(hidden)]
    pub facts: Facts,
}

impl Label {
    /// Describes a message. `kind` is the message type from the protocol's paper. The response to type `x` has the type `x_reply`.
    ///
    /// # Panics
    /// Panics if a fact has a reserved name: `time_us`, `step`, `event`, `msg`, `from`, `to`, `type` or `why`.
    pub fn new(kind: &'static str, facts: Facts) -> Self {
        assert_not_reserved(&facts, &RESERVED_MESSAGE_FIELDS);
        Self { kind, facts }
    }
}

fn assert_not_reserved(facts: &Facts, reserved: &[&str]) {
    let taken = reserved.iter().find(|name| facts.contains_key(**name));
    assert!(taken.is_none(), "a trace has its own meaning for {taken:?}: call the fact by another name");
}

/// Collects named values for a [`Look`] or a [`Label`].
pub fn facts(named: impl IntoIterator<Item = (&'static str, Value)>) -> Facts {
    named.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns the fields of a JSON object.
pub fn object(json: Value) -> Facts {
    if let Value::Object(facts) = json { facts } else { Facts::new() }
}

/// Copies the fields of the JSON object `others` into `json`.
pub fn merge_fields(json: &mut Value, others: Value) {
    if let Value::Object(json) = json {
        json.extend(object(others));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    #[should_panic(expected = "join")]
    fn trace_event_cannot_have_reserved_name() {
        Look::new("join", facts([("bucket", json!(3))]));
    }

    #[test]
    #[should_panic(expected = "id")]
    fn trace_event_cannot_have_reserved_field() {
        Look::new("role", facts([("id", json!("f0"))]));
    }

    #[test]
    #[should_panic(expected = "from")]
    fn traced_message_cannot_have_reserved_field() {
        Label::new("sync", facts([("from", json!(7))]));
    }
}
