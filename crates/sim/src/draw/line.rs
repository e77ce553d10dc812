//! Typed access to the fields of one JSON line of a trace.

use serde::Deserialize;
use serde_json::{Map, Value};

/// Maximum number of nodes that can be drawn.
pub(super) const MAX_LANES: usize = 10_000;

/// A line of a trace. Unknown fields are not an error.
#[derive(Deserialize)]
pub(super) struct Line {
    #[serde(default)]
    pub(super) event: String,
    #[serde(default)]
    pub(super) time_us: u64,
    #[serde(default)]
    pub(super) step: u64,
    #[serde(flatten)]
    facts: Map<String, Value>,
}

impl Line {
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.facts.get(name)?.as_u64()
    }

    pub(super) fn float(&self, name: &str) -> Option<f64> {
        self.facts.get(name)?.as_f64()
    }

    /// Returns the field `name` as a `usize`, such as a node number or a count.
    pub(super) fn index(&self, name: &str) -> Option<usize> {
        self.number(name)?.try_into().ok()
    }

    pub(super) fn words(&self, name: &str) -> Vec<String> {
        self.list(name).filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub(super) fn list(&self, name: &str) -> impl Iterator<Item = &Value> {
        self.facts.get(name).and_then(Value::as_array).into_iter().flatten()
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.facts.get(name)?.as_bool()
    }

    pub(super) fn word(&self, name: &str) -> Option<&str> {
        self.facts.get(name)?.as_str()
    }

    /// Returns the number of the node that this line describes.
    pub(super) fn id(&self) -> Result<usize, String> {
        lane(self.index("id").ok_or("it names no id")?)
    }

    pub(super) fn link(&self) -> Result<(usize, usize), String> {
        let (from, to) = self.index("from").zip(self.index("to")).ok_or("it names no from and to")?;
        Ok((lane(from)?, lane(to)?))
    }

    /// Returns the log entries of this line, or `None` if the field `entries` is missing or has another type.
    pub(super) fn entries(&self) -> Option<Vec<EntryLine>> {
        Deserialize::deserialize(self.facts.get("entries")?).ok()
    }

    /// Formats the protocol-specific fields as text, without those in `except`.
    pub(super) fn facts(&self, except: &[&str]) -> String {
        let format_fact = |(name, value): (&String, &Value)| match value {
            Value::String(text) => format!("{name} {text}"),
            other => format!("{name} {other}"),
        };
        let facts = self.facts.iter().filter(|(name, _)| !except.contains(&name.as_str()));
        facts.map(format_fact).collect::<Vec<_>>().join(", ")
    }
}

/// Checks that a node number is not too large, because the picture has one row for every number up to the largest.
fn lane(node: usize) -> Result<usize, String> {
    if (1..=MAX_LANES).contains(&node) {
        Ok(node)
    } else {
        Err(format!("it names the node {node}: nodes have the numbers 1 to {MAX_LANES}"))
    }
}

#[derive(Deserialize)]
pub(super) struct EntryLine {
    pub(super) index: u64,
    #[serde(default)]
    pub(super) term: u64,
    pub(super) data: Option<String>,
}
