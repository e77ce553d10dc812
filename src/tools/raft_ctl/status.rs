//! `raft-ctl status` and `raft-ctl leader`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::cluster::{Cluster, SERVER, cell};
use crate::command::signals::{self, Signals};
use crate::command::{Failure, Kind, Output, args, escape};
use crate::defaults::STATUS_TIMEOUT;
use crate::tools::node_status::{self, StatusError};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl status\n  \
    raft-ctl status --watch --interval 200ms\n  \
    raft-ctl status --watch --json | jq -r '[.ts, .nodeId, .state, .term] | @tsv'")]
pub(super) struct Options {
    /// Update the table until interrupted
    #[arg(long)]
    watch: bool,
    /// Interval of --watch, at least 10ms [default: 1s]
    #[arg(long, value_name = "DURATION", requires = "watch", value_parser = interval)]
    interval: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub(super) id: String,
    pub(super) addr: String,
}

/// Prints a row for each node in `--nodes` and for each member that these nodes report. With `--watch`, repeats the table.
pub(super) async fn run(cluster: &Cluster, options: &Options, output: &Output) -> Result<(), Failure> {
    if options.watch {
        return watch(cluster, options.interval.unwrap_or(Duration::from_secs(1)), output).await;
    }
    let nodes = signals::interruptible(async { Ok(fetch_all(cluster, STATUS_TIMEOUT).await) }).await?;
    if !output.is_json() {
        output.line(&HEADINGS)?;
    }
    for (addr, status) in &nodes {
        output.result(&json_of(addr, status), || row(addr, status, &nodes))?;
    }
    if !output.is_json() {
        warnings(&nodes).iter().try_for_each(|warning| output.line(warning))?;
    }
    if nodes.values().all(Result::is_err) {
        fail_if_key_mismatch(&nodes)?;
        return Err(Failure::new(Kind::Unreachable, "no node answers. Start them, or name others with --nodes"));
    }
    Ok(())
}

fn fail_if_key_mismatch(nodes: &Nodes) -> Result<(), Failure> {
    let mismatch = nodes.values().filter_map(|status| status.as_ref().err()).find(|error| error.is_key_mismatch);
    mismatch.map_or(Ok(()), |error| Err(error.failure()))
}

/// Escape sequence that moves the cursor to the top left corner and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Prints the table repeatedly until a signal arrives. Unreachable nodes appear in the table and are not an error.
async fn watch(cluster: &Cluster, interval: Duration, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    let in_place = std::io::stdout().is_terminal() && !is_dumb && !output.is_json();
    // Limit the timeout, so that a stuck node does not hold up the status table, while a slow node still has time to respond.
    let timeout = interval.clamp(STATUS_TIMEOUT / 4, STATUS_TIMEOUT);
    let mut rounds = 0_u64;
    let stop_signal = loop {
        let round = async {
            let next = Instant::now() + interval;
            let nodes = fetch_all(cluster, timeout).await;
            let ts = now();
            if output.is_json() {
                for (addr, status) in &nodes {
                    let mut line = json!({ "event": "status", "ts": ts });
                    let fields = line.as_object_mut().expect("it is an object");
                    fields.extend(json_of(addr, status).as_object().cloned().unwrap_or_default());
                    output.line(&line.to_string())?;
                }
            } else {
                let rows = nodes.iter().map(|(addr, status)| row(addr, status, &nodes)).chain(warnings(&nodes));
                let rows = rows.map(|row| row + "\n");
                let table = if in_place {
                    let ends = format!("every {}, Ctrl-C stops", humantime::format_duration(interval));
                    format!("{CLEAR}{ts}  {ends}\n\n{}\n{}", *HEADINGS, rows.collect::<String>())
                } else if rounds == 0 {
                    format!(
                        "{:<24}  {}\n{}",
                        "TIME",
                        *HEADINGS,
                        rows.map(|row| format!("{ts}  {row}")).collect::<String>()
                    )
                } else {
                    rows.map(|row| format!("{ts}  {row}")).collect()
                };
                output.bytes(table.as_bytes())?;
            }
            rounds += 1;
            tokio::time::sleep_until(next).await;
            Ok::<_, Failure>(())
        };
        tokio::select! {
            printed = round => printed?,
            signal = signals.stop() => break signal,
        }
    };
    if output.is_json() {
        output.line(&json!({ "event": "summary", "rounds": rounds, "interrupted": true }).to_string())?;
    }
    Err(Failure::new(Kind::Interrupted { signal: stop_signal }, ""))
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = args::duration(text)?;
    if interval < Duration::from_millis(10) { Err("at least 10ms".to_owned()) } else { Ok(interval) }
}

fn now() -> String {
    #[expect(clippy::disallowed_methods, reason = "a person wants to know when it was so")]
    let now = SystemTime::now();
    humantime::format_rfc3339_millis(now).to_string()
}

static HEADINGS: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
    format!(
        "{:<12} {:<22} {:<10} {:>6} {:<12} {:>10} {:>10} {:>8}  HEALTH",
        "NODE", "ADDRESS", "STATE", "TERM", "LEADER", "LAST", "COMMIT", "KEYS"
    )
});

/// The result of the status request to each node, by address.
type Nodes = BTreeMap<String, Result<Value, StatusError>>;

fn json_of(addr: &str, status: &Result<Value, StatusError>) -> Value {
    match status {
        Ok(status) => {
            let mut json = status.clone();
            json["addr"] = json!(addr);
            json
        }
        Err(silence) => json!({ "nodeId": null, "addr": addr, "state": "unreachable", "health": silence.why }),
    }
}

fn row(addr: &str, status: &Result<Value, StatusError>, nodes: &Nodes) -> String {
    match status {
        Ok(status) => {
            let number = |name: &str| status[name].as_u64().map_or("-".to_owned(), |number| number.to_string());
            format!(
                "{:<12} {:<22} {:<10} {:>6} {:<12} {:>10} {:>10} {:>8}  {}",
                cell(&status["nodeId"]),
                escape::escaped(addr),
                cell(&status["state"]),
                number("term"),
                cell(&status["leaderId"]),
                number("lastIndex"),
                number("commitIndex"),
                number("keys"),
                if is_long(&status["health"]) { "see below".into() } else { cell(&status["health"]) }
            )
        }
        Err(silence) => {
            let known = members_in(nodes).find(|member| member["addr"] == *addr);
            let id = known.map_or_else(|| "-".into(), |member| cell(&member["id"]));
            let state = if silence.is_stuck { "no answer" } else { "down" };
            format!("{id:<12} {:<22} {state:<10} {}", escape::escaped(addr), escape::escaped(&silence.why))
        }
    }
}

/// Maximum length of a health message in the table, in characters.
const HEALTH_WIDTH: usize = 50;

fn is_long(reason: &Value) -> bool {
    reason.as_str().is_some_and(|reason| reason.chars().count() > HEALTH_WIDTH)
}

/// Returns the lines to print below the status table. Each line shows one warning or long health message, with the nodes that report it.
fn warnings(nodes: &Nodes) -> Vec<String> {
    let mut all: Vec<(&Value, bool, Vec<Cow<'_, str>>)> = Vec::new();
    for status in nodes.values().flatten() {
        let health = Some((&status["health"], false)).filter(|(health, _)| is_long(health));
        let warnings = status["warnings"].as_array().into_iter().flatten().map(|warning| (warning, true));
        for (text, warns) in health.into_iter().chain(warnings) {
            let id = cell(&status["nodeId"]);
            match all.iter_mut().find(|(known, as_warning, _)| (*known, *as_warning) == (text, warns)) {
                Some((_, _, ids)) => ids.push(id),
                None => all.push((text, warns, vec![id])),
            }
        }
    }
    let line = |(text, warns, ids): (&Value, bool, Vec<Cow<'_, str>>)| {
        let verb = match (warns, ids.len()) {
            (false, _) => "",
            (true, 1) => " warns",
            (true, _) => " warn",
        };
        format!("{}{verb}: {}", ids.join(", "), cell(text))
    };
    all.into_iter().map(line).chain(survivor_hint(nodes)).collect()
}

/// If the cluster has lost its majority and has no leader, returns a hint that names the reachable node with the newest data.
fn survivor_hint(nodes: &Nodes) -> Option<String> {
    let answers: Vec<_> = nodes.values().flatten().collect();
    let members = answers.iter().filter_map(|status| status["members"].as_array().map(Vec::len)).max()?;
    if 2 * answers.len() > members || answers.iter().any(|status| !status["leaderId"].is_null()) {
        return None;
    }
    let has_data = answers.into_iter().filter(|status| !status["clusterId"].is_null());
    let newest = has_data.max_by_key(|status| last_entry(status))?;
    Some(format!(
        "There is no leader. If the other nodes are lost for good, continue with {}, which has the newest data: see \
         docs/operation.md, 'When the majority is lost'",
        cell(&newest["nodeId"])
    ))
}

fn members_in(nodes: &Nodes) -> impl Iterator<Item = &Value> {
    nodes.values().flatten().filter_map(|status| status["members"].as_array()).flatten()
}

/// Asks the nodes for their leader. If they disagree, returns the leader with the highest term.
pub(super) async fn leader(cluster: &Cluster) -> Result<Leader, Failure> {
    let statuses = fetch_all(cluster, STATUS_TIMEOUT).await;
    if statuses.values().all(Result::is_err) {
        fail_if_key_mismatch(&statuses)?;
        let why = statuses.into_values().find_map(Result::err).map(|silence| silence.why).unwrap_or_default();
        let remedy = "start raft-node there, or name others with --nodes";
        return Err(Failure::new(Kind::Unreachable, format!("no node answers: {why} ({remedy})")));
    }
    let known = statuses.values().flatten().filter(|status| !status["leaderId"].is_null());
    let newest = known.max_by_key(|status| status["term"].as_u64());
    newest
        .and_then(leader_in)
        .ok_or_else(|| Failure::new(Kind::NoLeader, "there is no leader (raft-ctl status shows the reason)"))
}

/// Returns the term and index of a node's last entry. The node with the higher pair has the newer data.
pub(super) fn last_entry(status: &Value) -> Option<(u64, u64)> {
    Some((status["lastTerm"].as_u64()?, status["lastIndex"].as_u64()?))
}

fn leader_in(status: &Value) -> Option<Leader> {
    let id = status["leaderId"].as_str()?;
    let member = status["members"].as_array()?.iter().find(|member| member["id"] == id)?;
    Some(Leader { id: id.to_owned(), addr: member["addr"].as_str()?.to_owned() })
}

/// Requests the status of all nodes in `--nodes` concurrently. If a response lists further members, requests their status too. Each request
/// times out after `default_timeout`, unless `--timeout` is set.
async fn fetch_all(cluster: &Cluster, default_timeout: Duration) -> Nodes {
    let timeout = cluster.given_timeout.unwrap_or(default_timeout);
    let (mut nodes, mut requested, mut answers) = (Nodes::new(), BTreeSet::new(), JoinSet::new());
    let mut pending = cluster.nodes.clone();
    loop {
        for addr in pending.drain(..) {
            if requested.insert(addr.clone()) {
                answers.spawn(async move { (addr.clone(), fetch(&addr, timeout).await) });
            }
        }
        let Some(answer) = answers.join_next().await else { return nodes };
        let (addr, status) = answer.expect("to ask does not panic");
        let members = status.as_ref().ok().and_then(|status| status["members"].as_array()).into_iter().flatten();
        pending.extend(members.filter_map(|member| member["addr"].as_str()).map(str::to_owned));
        nodes.insert(addr, status);
    }
}

pub(super) async fn fetch(addr: &str, timeout: Duration) -> Result<Value, StatusError> {
    let status = node_status::fetch(addr, SERVER, timeout).await?;
    let why = || format!("{addr} is not a {SERVER}: its status is not a JSON object");
    if status.is_object() { Ok(status) } else { Err(StatusError::new(why())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(answers: &[Value]) -> Nodes {
        answers.iter().map(|status| (status["nodeId"].to_string(), Ok(status.clone()))).collect()
    }

    #[test]
    fn identical_warnings_are_merged_into_one_line() {
        let (long, short) = ("the same reason ".repeat(10), "no leader");
        let status =
            |id: &str, health: &str| json!({ "nodeId": id, "leaderId": "n1", "health": health, "members": [] });
        let lines = warnings(&nodes(&[status("n1", &long), status("n2", short), status("n3", &long)]));
        assert_eq!(lines, [format!("n1, n3: {long}")]);
    }

    #[test]
    fn status_recommends_node_with_newest_data_for_recovery() {
        let status = |id: &str, term: u64, last_term: u64, last_index: u64| {
            let members = vec![json!({}); 5];
            json!({ "nodeId": id, "leaderId": null, "clusterId": "c", "health": "no leader", "members": members,
                    "term": term, "lastTerm": last_term, "lastIndex": last_index })
        };
        // The deposed leader has more entries and a higher current term, but its last entry is from an older term.
        let lines = warnings(&nodes(&[status("deposed", 9, 2, 90), status("newest", 3, 3, 50)]));
        assert!(lines.len() == 1 && lines[0].contains("continue with newest"), "{lines:?}");
    }
}
