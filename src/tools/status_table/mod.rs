//! `bully-elect status` and `replica-node status`: a table with a row for each node.

mod layout;

use std::fmt::Display;

use console::Alignment::{Left, Right};
pub(super) use layout::{Column, Table, grid};
use netbelt_base::escape::escaped;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, Output, args};
use netbelt_client::documents::{BullyStatus, Fitness, read};
use netbelt_client::{Error, Status};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::tools::key_options::KeyFiles;

/// Print the state of each node as a table
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Options {
    /// Addresses of the nodes
    #[arg(value_name = "HOST:PORT", required = true, value_delimiter = ',', value_parser = args::node_address)]
    nodes: Vec<String>,
    #[command(flatten)]
    keys: KeyFiles,
}

/// Layout of the status table of one tool.
pub(super) struct StatusTable {
    /// Names of the fields of `/status`, separated by spaces. The JSON output sets them to null for a node that does not respond.
    pub(super) fields: &'static str,
    pub(super) id_width: usize,
    /// The columns between LEADER and HEALTH.
    pub(super) columns: &'static [Column],
    pub(super) cells: fn(&Status) -> Vec<String>,
}

/// The role that is shown for a node that does not respond.
pub(super) const UNREACHABLE: &str = "unreachable";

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
        if output.is_json() {
            for (_, answer, addr) in &answers {
                output.line(&self.json(addr, answer).to_string())?;
            }
        } else {
            let [node, leader] = ["NODE", "LEADER"].map(|heading| (heading, self.id_width, Left));
            let first = [node, ("ADDRESS", 22, Left), ("ROLE", 11, Left), ("TERM", 6, Right), leader];
            let rows = answers.iter().map(|(_, answer, addr)| self.row(addr, answer)).collect();
            let notes = answers.iter().filter_map(|(_, answer, addr)| details(addr, answer)).collect();
            output.line(&Table { columns: [&first, self.columns].concat(), rows, notes }.for_stdout())?;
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

    fn row(&self, addr: &str, answer: &Result<Status, Error>) -> (Vec<String>, String) {
        let Ok(status) = answer else {
            let left_dash = format!("{:<1$}", "-", self.columns[0].1);
            let mut cells = ["-", &escaped(addr), UNREACHABLE, "-", "-", &left_dash].map(String::from).to_vec();
            cells.extend(self.columns[1..].iter().map(|_| String::new()));
            return (cells, "-".to_owned());
        };
        let health = if is_long(&status.health) { "see below".to_owned() } else { health_cell(status) };
        let first = [&status.id, addr, &status.role, &status.term.to_string()].map(|text| escaped(text).into_owned());
        (first.into_iter().chain([cell(status.leader.as_ref())]).chain((self.cells)(status)).collect(), health)
    }
}

/// Formats a value as a table cell. A missing or empty value becomes `-`.
pub(super) fn cell(value: Option<impl Display>) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    escaped(text.as_deref().unwrap_or("-")).into_owned()
}

/// An elector that knows its leader can still be unfit to lead.
fn health_cell(status: &Status) -> String {
    match read::<BullyStatus>(&status.json).fitness {
        Some(Fitness::Failing) if status.can_work => "failing".to_owned(),
        Some(Fitness::NoCarrier) if status.can_work => "no-carrier".to_owned(),
        Some(_) | None => cell(Some(&status.health)),
    }
}

fn shows_warnings(elector: &BullyStatus) -> bool {
    elector.failed_runs > Some(0) || elector.addresses.is_some()
}

fn is_long(health: &str) -> bool {
    health.chars().count() > HEALTH_WIDTH
}

/// Returns a line to print below the table if the node is unreachable, its service has a warning, or its health message is too long for the table.
fn details(addr: &str, answer: &Result<Status, Error>) -> Option<String> {
    match answer {
        Ok(Status { id, warnings, json, .. }) if shows_warnings(&read(json)) && !warnings.is_empty() => {
            Some(format!("{} at {addr}: {}", escaped(id), escaped(&warnings.join("; "))))
        }
        Ok(Status { id, health, .. }) => {
            is_long(health).then(|| format!("{} at {addr}: {}", escaped(id), escaped(health)))
        }
        Err(error) => Some(format!("{}: {}", escaped(addr), cell(Some(error)))),
    }
}
