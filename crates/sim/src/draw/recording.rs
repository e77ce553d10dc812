//! Converts a recording of a live cluster, as `belt-view --json` prints it, into the lines of a trace.

use serde_json::{Value, json};

use super::line::Line;
use super::timeline::intern;

/// Maximum number of elections that are listed below the picture.
const MAX_LISTED_ELECTIONS: usize = 8;

pub(super) struct Recording {
    /// The names of the nodes, in the order of their lanes.
    pub(super) names: Vec<String>,
    /// The lines below the picture: an explanation, and the first elections with their reasons.
    pub(super) notes: Vec<String>,
}

impl Recording {
    /// Starts with the nodes of the recording's first line.
    pub(super) fn new(first: &Line) -> Self {
        let nodes = first.list("nodes").filter_map(|node| node["name"].as_str());
        let legend =
            "A recording has no messages. A cross: the node stopped answering. A diamond: an event of the node.";
        Self { names: nodes.map(str::to_owned).collect(), notes: vec![legend.to_owned()] }
    }

    /// Returns the lines of a trace for one line of the recording.
    pub(super) fn convert(&mut self, line: &Line) -> Vec<Line> {
        let to_line = |mut json: Value| {
            json["time_us"] = json!(line.time_us);
            serde_json::from_value(json).ok()
        };
        let Some(name) = line.word("node") else {
            return to_line(json!({ "event": "time" })).into_iter().collect(); // only extends the time axis
        };
        let id = 1 + intern(&mut self.names, name);
        let mark = |text: &str| json!({ "event": "note", "id": id, "text": text });
        let lines = match line.event.as_str() {
            "down" => vec![json!({ "event": "crash", "id": id })],
            "up" => vec![json!({ "event": "start", "id": id })],
            "role" => {
                let state = line.word("state");
                let term = line.number("term");
                let role =
                    json!({ "event": "role", "id": id, "state": state, "term": term, "voters": self.names.len() });
                let has_leader = state == Some("follower") && line.word("leader").is_some();
                let reason = if has_leader { None } else { line.word("reason") };
                if state == Some("leader") && reason.is_some() && self.notes.len() <= MAX_LISTED_ELECTIONS {
                    self.notes
                        .extend(line.word("text").map(|text| format!("{:.3} s: {text}", line.time_us as f64 / 1e6)));
                }
                [role].into_iter().chain(reason.map(mark)).collect()
            }
            _ => line.word("text").map(mark).into_iter().collect(),
        };
        lines.into_iter().filter_map(to_line).collect()
    }
}
