//! `bully-elect status` and `replica-node status`: a table with a row for each node.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::node_status::{self, StatusError};
use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, Output, escape};
use crate::defaults::STATUS_TIMEOUT;

/// Layout of the status table of one tool.
pub(super) struct StatusTable {
    pub(super) tool: &'static str,
    /// Names of the fields of `/status`. The JSON output sets these fields to null for a node that does not respond.
    pub(super) fields: &'static [&'static str],
    /// Name of a `/status` field that is unique to this tool. A response without this field comes from a different netbelt tool.
    pub(super) own_field: &'static str,
    pub(super) id_width: usize,
    /// Headings of the columns between LEADER and HEALTH. This string must be as wide as the strings that `cells` returns.
    pub(super) headings: &'static str,
    pub(super) cells: fn(&Value) -> String,
}

/// The role that is shown for a node that does not respond.
const UNREACHABLE: &str = "unreachable";

/// Maximum length of a health message in the table. Longer messages are printed below the table.
const HEALTH_WIDTH: usize = 20;

impl StatusTable {
    /// Requests the status of all nodes concurrently, and prints a row for each node.
    pub(super) async fn print(&self, nodes: &[String], output: &Output) -> Result<(), Failure> {
        let mut requests = JoinSet::new();
        for (place, node) in nodes.iter().cloned().enumerate() {
            let (tool, own_field) = (self.tool, self.own_field);
            requests.spawn(async move { (place, status_of(tool, own_field, &node, STATUS_TIMEOUT).await) });
        }
        let mut answers = interruptible(async { Ok(requests.join_all().await) }).await?;
        answers.sort_by_key(|(place, _)| *place);
        let width = self.id_width;
        if !output.is_json() {
            output.line(&format!(
                "{:<width$} {:<22} {:<11} {:>6} {:<width$} {}  HEALTH",
                "NODE", "ADDRESS", "ROLE", "TERM", "LEADER", self.headings
            ))?;
        }
        for (place, answer) in &answers {
            let addr = &nodes[*place];
            output.result(&self.json(addr, answer), || self.row(addr, answer))?;
        }
        for (place, answer) in answers.iter().filter(|_| !output.is_json()) {
            if let Some(details) = details(&nodes[*place], answer) {
                output.line(&details)?;
            }
        }
        if answers.iter().all(|(_, answer)| answer.is_err()) {
            let is_refused =
                answers.iter().any(|(_, answer)| answer.as_ref().is_err_and(|error| error.is_key_mismatch));
            let (kind, why) = if is_refused {
                (Kind::Peer, "no node accepts this client: check --key-file")
            } else {
                (Kind::Unreachable, "no node answers: check the addresses, and whether the nodes run")
            };
            if output.is_json() {
                tracing::error!("{why}"); // stdout must contain only one line per node
                return Err(Failure::new(kind, ""));
            }
            return Err(Failure::new(kind, why));
        }
        Ok(())
    }

    pub(super) async fn fetch(&self, addr: &str, timeout: Duration) -> Result<Value, StatusError> {
        status_of(self.tool, self.own_field, addr, timeout).await
    }

    fn json(&self, addr: &str, answer: &Result<Value, StatusError>) -> Value {
        let mut json = match answer {
            Ok(status) => status.clone(),
            Err(StatusError { why, .. }) => {
                let mut json: Value = self.fields.iter().map(|field| ((*field).to_owned(), Value::Null)).collect();
                json["role"] = json!(UNREACHABLE);
                json["health"] = json!(why);
                json
            }
        };
        json["addr"] = json!(addr);
        json
    }

    fn row(&self, addr: &str, answer: &Result<Value, StatusError>) -> String {
        let (width, addr) = (self.id_width, escape::escaped(addr));
        let Ok(status) = answer else {
            let cells = format!("{:<1$}", "-", self.headings.len());
            return format!("{:<width$} {addr:<22} {UNREACHABLE:<11} {:>6} {:<width$} {cells}  -", "-", "-", "-");
        };
        let health = if is_short(status["health"].as_str().unwrap_or("-")) {
            text(&status["health"])
        } else {
            "see below".to_owned()
        };
        format!(
            "{:<width$} {addr:<22} {:<11} {:>6} {:<width$} {}  {health}",
            text(&status["nodeId"]),
            text(&status["role"]),
            text(&status["term"]),
            text(&status["leaderId"]),
            (self.cells)(status),
        )
    }
}

/// Formats a JSON string or number as a table cell. Any other value becomes `-`.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => escape::escaped(text).into_owned(),
        Value::Number(number) => number.to_string(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => "-".to_owned(),
    }
}

fn is_short(health: &str) -> bool {
    health.chars().count() <= HEALTH_WIDTH
}

/// Returns a line to print below the table if the node is unreachable or its health message is too long for the table.
fn details(addr: &str, answer: &Result<Value, StatusError>) -> Option<String> {
    let (node, why) = match answer {
        Ok(status) => (format!("{} at {addr}", text(&status["nodeId"])), status["health"].as_str()?),
        Err(StatusError { why, .. }) => (escape::escaped(addr).into_owned(), why.as_str()),
    };
    let is_shown = answer.is_err() || !is_short(why);
    is_shown.then(|| format!("{node}: {}", escape::escaped(why)))
}

async fn status_of(tool: &'static str, own_field: &str, addr: &str, timeout: Duration) -> Result<Value, StatusError> {
    let status = node_status::fetch(addr, tool, timeout).await?;
    let is_one = status["role"].is_string() && status.get(own_field).is_some();
    if is_one { Ok(status) } else { Err(StatusError::new(format!("{addr} is not a node of {tool}"))) }
}
