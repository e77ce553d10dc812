//! `bully-elect status` and `replica-node status`: a table with a row for each node.

use std::fmt::Display;

use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::command::escape::escaped;
use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, Output, args};
use crate::tools::key_options::KeyFiles;
use netbelt_client::documents::{BullyStatus, read};
use netbelt_client::{Error, Status};

/// Print the state of each node as a table
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Options {
    /// Addresses of the nodes
    #[arg(value_name = "HOST:PORT", required = true, value_parser = args::node_address)]
    nodes: Vec<String>,
    #[command(flatten)]
    keys: KeyFiles,
}

/// Layout of the status table of one tool.
pub(super) struct StatusTable {
    /// Names of the fields of `/status`, separated by spaces. The JSON output sets them to null for a node that does not respond.
    pub(super) fields: &'static str,
    pub(super) id_width: usize,
    /// Headings of the columns between LEADER and HEALTH. This string must be as wide as the strings that `cells` returns.
    pub(super) headings: &'static str,
    pub(super) cells: fn(&Status) -> String,
}

/// The role that is shown for a node that does not respond.
const UNREACHABLE: &str = "unreachable";

/// Maximum length of a health message in the table. Longer messages are printed below the table.
const HEALTH_WIDTH: usize = 20;

impl StatusTable {
    /// Requests the status of all nodes concurrently, and prints a row for each node.
    pub(super) async fn print(&self, tool: &'static str, options: &Options, output: &Output) -> Result<(), Failure> {
        let client = super::client::resolved(&options.nodes, tool, &options.keys, None).await?;
        let mut requests = JoinSet::new();
        for (place, addr) in client.nodes().iter().cloned().enumerate() {
            let client = client.clone();
            requests.spawn(async move { (place, client.status(&addr).await, addr) });
        }
        let mut answers = interruptible(async { Ok(requests.join_all().await) }).await?;
        answers.sort_by_key(|(place, ..)| *place);
        let width = self.id_width;
        if !output.is_json() {
            output.line(&format!(
                "{:<width$} {:<22} {:<11} {:>6} {:<width$} {}  HEALTH",
                "NODE", "ADDRESS", "ROLE", "TERM", "LEADER", self.headings
            ))?;
        }
        for (_, answer, addr) in &answers {
            output.result(&self.json(addr, answer), || self.row(addr, answer))?;
        }
        for details in
            answers.iter().filter(|_| !output.is_json()).filter_map(|(_, answer, addr)| details(addr, answer))
        {
            output.line(&details)?;
        }
        if answers.iter().all(|(_, answer, _)| answer.is_err()) {
            let (kind, why) = if answers.iter().any(|(_, answer, _)| answer.as_ref().is_err_and(Error::is_key_mismatch))
            {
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

    fn json(&self, addr: &str, answer: &Result<Status, Error>) -> Value {
        let mut json = match answer {
            Ok(status) => status.json.clone(),
            Err(error) => {
                let mut json: Value = self.fields.split(' ').map(|field| (field, Value::Null)).collect();
                json["role"] = json!(UNREACHABLE);
                json["health"] = json!(error.to_string());
                json
            }
        };
        json["addr"] = json!(addr);
        json
    }

    fn row(&self, addr: &str, answer: &Result<Status, Error>) -> String {
        let (width, addr) = (self.id_width, escaped(addr));
        let Ok(status) = answer else {
            let cells = format!("{:<1$}", "-", self.headings.len());
            return format!("{:<width$} {addr:<22} {UNREACHABLE:<11} {:>6} {:<width$} {cells}  -", "-", "-", "-");
        };
        let health = if is_long(&status.health) { "see below".to_owned() } else { cell(Some(&status.health)) };
        let (id, role, leader) = (escaped(&status.id), escaped(&status.role), cell(status.leader.as_ref()));
        let (term, cells) = (status.term, (self.cells)(status));
        format!("{id:<width$} {addr:<22} {role:<11} {term:>6} {leader:<width$} {cells}  {health}")
    }
}

/// Formats a value as a table cell. A missing or empty value becomes `-`.
pub(super) fn cell(value: Option<impl Display>) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    escaped(text.as_deref().unwrap_or("-")).into_owned()
}

fn is_long(health: &str) -> bool {
    health.chars().count() > HEALTH_WIDTH
}

/// Returns a line to print below the table if the node is unreachable, its command fails, or its health message is too long for the table.
fn details(addr: &str, answer: &Result<Status, Error>) -> Option<String> {
    match answer {
        Ok(Status { id, warnings, json, .. })
            if read::<BullyStatus>(json).failed_runs > Some(0) && !warnings.is_empty() =>
        {
            Some(format!("{} at {addr}: {}", escaped(id), escaped(&warnings.join("; "))))
        }
        Ok(Status { id, health, .. }) => {
            is_long(health).then(|| format!("{} at {addr}: {}", escaped(id), escaped(health)))
        }
        Err(error) => Some(format!("{}: {}", escaped(addr), cell(Some(error)))),
    }
}
