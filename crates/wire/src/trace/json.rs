//! The JSON form of a trace: a header, then one line per event.

use serde_json::{Value, json};

use super::event::{Flight, Moment, What};
use super::facts::{merge_fields, object};

/// Returns the lines of a trace. If `steps` is true, time is counted in script steps instead of microseconds.
pub fn lines(nodes: usize, steps: bool, moments: &[Moment]) -> impl Iterator<Item = Value> {
    lines_with(json!({ "nodes": nodes }), steps, moments)
}

/// Returns the lines of a trace, with the node names in the header. Time is counted in steps.
pub fn named_lines(names: &[String], moments: &[Moment]) -> impl Iterator<Item = Value> {
    lines_with(json!({ "nodes": names.len(), "names": names }), true, moments)
}

fn lines_with(nodes: Value, steps: bool, moments: &[Moment]) -> impl Iterator<Item = Value> {
    let axis = if steps { "step" } else { "time_us" };
    let mut header = json!({ "event": "trace", "tool": "netsim", "version": 1, "axis": axis });
    merge_fields(&mut header, nodes);
    std::iter::once(header).chain(moments.iter().map(moment))
}

/// Returns the JSON form of a message in flight.
pub fn flight(flight: &Flight) -> Value {
    let mut json = object(json!({ "from": flight.from, "to": flight.to, "type": flight.label.kind }));
    json.extend(flight.label.facts.clone());
    json.into()
}

/// Returns the name and the fields of an event.
pub fn event(what: &What) -> (&'static str, Value) {
    match what {
        What::Sent(message) => ("send", flight_with_id(message)),
        What::Delivered(message) => ("deliver", flight_with_id(message)),
        What::Lost(message, why) => {
            let mut facts = flight_with_id(message);
            facts["why"] = json!(why.as_str());
            ("drop", facts)
        }
        What::Changed { node, look } => {
            let mut facts = json!({ "id": node });
            merge_fields(&mut facts, look.facts.clone().into());
            (look.event, facts)
        }
        What::Persisted { node, records } => ("persist", json!({ "id": node, "records": records })),
        What::Crashed { node } => ("crash", json!({ "id": node })),
        What::Wiped { node } => ("wipe", json!({ "id": node })),
        What::Started { node, records } => ("start", json!({ "id": node, "records": records })),
        What::Paused { node, lasts } => ("pause", json!({ "id": node, "lasts_us": lasts.as_micros() as u64 })),
        What::Cut { from, to } => ("cut", json!({ "from": from, "to": to })),
        What::Joined { from, to } => ("join", json!({ "from": from, "to": to })),
        What::Healed => ("heal", json!({})),
        What::Line { number, text } => ("line", json!({ "line": number, "text": text })),
    }
}

fn moment(moment: &Moment) -> Value {
    let (event, facts) = event(&moment.what);
    let mut json = json!({ "time_us": moment.at.as_micros() as u64, "step": moment.step, "event": event });
    merge_fields(&mut json, facts);
    json
}

/// Returns the JSON form of a message, with its id in the field `msg`.
pub fn flight_with_id(message: &Flight) -> Value {
    let mut json = json!({ "msg": message.id });
    merge_fields(&mut json, flight(message));
    json
}
