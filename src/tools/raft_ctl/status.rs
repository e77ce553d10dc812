//! `raft-ctl status` and `raft-ctl leader`.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;

use console::Alignment::{Left, Right};
use netbelt_base::address::resolve;
use netbelt_base::escape::escaped;
use netbelt_base::helpers::timestamp;
use netbelt_cli::signals::Signals;
use netbelt_cli::{Failure, Kind, Output, args, signals};
use netbelt_client::{Client, Error, Status, Statuses};
use netbelt_wire::defaults::STATUS_TIMEOUT;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::tools::client::has_answered;
use crate::tools::remedies::of_client;
use crate::tools::status_table::{Table, UNREACHABLE, cell};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl status\n  \
    raft-ctl status --watch --interval 200ms\n  \
    raft-ctl status --watch --json | jq -r '[.ts, .nodeId, .role, .term] | @tsv'")]
pub(super) struct Options {
    /// Update the table until interrupted
    #[arg(long)]
    pub(super) watch: bool,
    /// Interval of --watch, at least 10ms [default: 1s]
    #[arg(long, value_name = "DURATION", requires = "watch", value_parser = interval)]
    interval: Option<Duration>,
}

/// Prints a row for each node in `--nodes` and for each member that these nodes report. With `--watch`, repeats the table.
pub(super) async fn run(
    mut client: Client,
    options: &Options,
    timeout: Option<Duration>,
    output: &Output,
) -> Result<(), Failure> {
    if options.watch {
        let interval = options.interval.unwrap_or(Duration::from_secs(1));
        // Limit the timeout, so that a stuck node does not hold up the status table, while a slow node still has time to respond.
        client.status_timeout = timeout.unwrap_or(interval.clamp(STATUS_TIMEOUT / 4, STATUS_TIMEOUT));
        return watch(&client, interval, output).await;
    }
    let nodes = signals::interruptible(async { Ok(distinct(&client).await) }).await?;
    if output.is_json() {
        for (addr, status) in &nodes {
            output.line(&json_of(addr, status).to_string())?;
        }
    } else {
        output.line(&table(&nodes).for_stdout())?;
    }
    if let Some(why) = different_clusters(&nodes) {
        return Err(Failure::new(Kind::Peer, why));
    } else if nodes.values().any(Result::is_ok) {
        return Ok(());
    }
    Err(silence(nodes, |_| {
        Failure::new(Kind::Unreachable, "no node answers").remedy(". Start the nodes, or name others with --nodes")
    }))
}

/// Omits the peer address of a node that has answered at its address for clients, who need not reach the former.
async fn distinct(client: &Client) -> Statuses {
    let mut nodes = client.statuses().await;
    let asked = client.nodes();
    let repeated = asked.iter().filter_map(|addr| {
        let status = nodes.get(addr)?.as_ref().ok()?.raft();
        let own =
            status.members.into_iter().find(|member| member.id == status.node_id && member.client_addr.is_some())?;
        let is_other = nodes.get(&own.addr)?.as_ref().is_ok_and(|other| other.raft().incarnation != status.incarnation);
        (!is_other && !asked.contains(&own.addr)).then_some(own.addr)
    });
    let repeated: Vec<_> = repeated.collect();
    nodes.retain(|addr, _| !repeated.contains(addr));
    retry_at_client_ports(client, &mut nodes).await;
    remove_aliases(&mut nodes, asked).await;
    nodes
}

/// Keeps one address of a node that has answered at several, and prefers one that was `asked`.
async fn remove_aliases(nodes: &mut Statuses, asked: &[String]) {
    let mut answered: Vec<_> =
        nodes.iter().filter_map(|(addr, it)| Some((addr.clone(), it.as_ref().ok()?.raft()))).collect();
    answered.sort_by_key(|(addr, _)| !asked.contains(addr));
    for (nth, (addr, status)) in answered.iter().enumerate() {
        for (earlier, other) in answered[..nth].iter().filter(|(_, other)| other.incarnation == status.incarnation) {
            // A running copy of a directory has its incarnation, but the peers reject it, so its state differs.
            let is_alike =
                (&other.state, other.term, &other.health.text) == (&status.state, status.term, &status.health.text);
            if (is_alike && other.leader_id.is_some() && other.members.len() > 1) || is_same_place(addr, earlier).await
            {
                nodes.remove(addr);
            }
        }
    }
}

async fn is_same_place(one: &str, other: &str) -> bool {
    let (Ok(one), Ok(other)) = tokio::join!(resolve(one), resolve(other)) else { return false };
    one.iter().any(|addr| other.contains(addr))
}

/// A peer port with an operator's certificates refuses this program, although its node works.
async fn retry_at_client_ports(client: &Client, nodes: &mut Statuses) {
    let members = nodes.values().flatten().flat_map(|status| status.raft().members);
    let ports: BTreeMap<_, _> =
        members.filter_map(|member| Some((member.addr, (member.id, member.client_addr?)))).collect();
    for (peer_addr, (id, client_addr)) in ports {
        if let Some(Err(error)) = nodes.get(&peer_addr)
            && has_answered(error)
            && let Ok(status) = client.status(&client_addr).await
            && status.id == id
        {
            nodes.remove(&peer_addr);
            nodes.insert(client_addr, Ok(status));
        }
    }
}

/// Returns a message if the nodes belong to more than one cluster.
fn different_clusters(nodes: &Statuses) -> Option<String> {
    let mut clusters = BTreeMap::<_, Vec<_>>::new();
    for status in nodes.values().flatten() {
        if let Some(cluster) = &status.cluster_id {
            clusters.entry(escaped(cluster)).or_default().push(escaped(&status.id));
        }
    }
    let groups: Vec<_> = clusters.iter().map(|(cluster, ids)| format!("{} in {cluster}", ids.join(", "))).collect();
    let list = groups.join("; ");
    (groups.len() > 1)
        .then(|| format!("the nodes belong to different clusters: {list}. See docs/recovery.md, 'Two clusters'"))
}

/// Explains why no node answers: by a key mismatch, or else by the first error.
fn silence(nodes: Statuses, explain: impl FnOnce(Error) -> Failure) -> Failure {
    let errors = nodes.into_values().filter_map(Result::err);
    let error = errors.min_by_key(|error| !error.is_key_mismatch()).expect("there is a node to ask");
    if error.is_key_mismatch() { of_client(error) } else { explain(error) }
}

/// Escape sequence that moves the cursor to the top left corner and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[J";

/// Prints the table repeatedly until a signal arrives. Unreachable nodes appear in the table and are not an error.
async fn watch(client: &Client, interval: Duration, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    let in_place = std::io::stdout().is_terminal() && !is_dumb && !output.is_json();
    let mut rounds = 0_u64;
    let stop_signal = loop {
        let round = async {
            let next = Instant::now() + interval;
            let nodes = distinct(client).await;
            let ts = timestamp();
            let mut table = table(&nodes);
            table.notes.extend(different_clusters(&nodes));
            if output.is_json() {
                for (addr, status) in &nodes {
                    let mut line = json!({ "event": "status", "ts": ts });
                    let fields = line.as_object_mut().expect("it is an object");
                    fields.extend(json_of(addr, status).as_object().cloned().unwrap_or_default());
                    output.line(&line.to_string())?;
                }
            } else if in_place {
                let ends = format!("every {}, Ctrl-C stops", humantime::format_duration(interval));
                output.line(&format!("{CLEAR}{ts}  {ends}\n\n{}", table.for_stdout()))?;
            } else {
                // The headings appear once, so the columns must not move.
                let lines = table.lines(None);
                let headings = (rounds == 0).then(|| format!("{:<24}  {}\n", "TIME", lines[0]));
                let rows = lines[1..].iter().map(|line| format!("{ts}  {line}\n"));
                output.bytes(headings.into_iter().chain(rows).collect::<String>().as_bytes())?;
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

fn json_of(addr: &str, status: &Result<Status, Error>) -> Value {
    let mut json = match status {
        Ok(status) => status.json.clone(),
        Err(error) => json!({
            "nodeId": null, "addr": addr, "state": UNREACHABLE, "health": error.to_string(), "term": null, "leaderId": null,
            "role": UNREACHABLE,
        }),
    };
    json["addr"] = json!(addr);
    json
}

fn table(nodes: &Statuses) -> Table {
    let node = [("NODE", 12, Left), ("ADDRESS", 22, Left), ("STATE", 10, Left), ("TERM", 6, Right)];
    let progress = [("LEADER", 12, Left), ("LAST", 10, Right), ("COMMIT", 10, Right), ("KEYS", 8, Right)];
    let rows = nodes.iter().map(|(addr, status)| row(addr, status, nodes)).collect();
    Table { columns: [node, progress].concat(), rows, notes: warnings(nodes) }
}

fn row(addr: &str, status: &Result<Status, Error>, nodes: &Statuses) -> (Vec<String>, String) {
    match status {
        Ok(status) => {
            let mut cells = [&status.id, addr, &state(status)].map(Some).map(cell).to_vec();
            cells.extend([cell(status.program.map(|_| status.term)), cell(status.leader.as_ref())]);
            cells.extend([status.last_index, status.commit_index, status.keys].map(cell));
            (cells, cell(Some(if is_long(&status.health) { "see below" } else { &status.health })))
        }
        Err(error) => {
            let mut members = nodes.values().flatten().flat_map(|status| &status.members);
            let id = members.find(|member| member.addr.as_deref() == Some(addr)).and_then(|member| member.id.as_ref());
            let state = if matches!(error, Error::Silent(..)) {
                "no answer"
            } else if matches!(error, Error::NoLogin(_)) {
                "no login"
            } else {
                "down"
            };
            (vec![cell(id), cell(Some(addr)), state.to_owned()], cell(Some(error)))
        }
    }
}

/// Returns the role for people, who would take a learner for a follower, and a removed member for a candidate.
fn state(status: &Status) -> String {
    match status.raft().non_voter {
        Some(non_voter) if status.role != "halted" => non_voter,
        _ => status.role.clone(),
    }
}

/// Returns true if a health message does not fit into the table.
fn is_long(health: &str) -> bool {
    health.chars().count() > 50
}

/// Returns the lines to print below the status table. Each line shows one warning or long health message, with the nodes that report it.
fn warnings(nodes: &Statuses) -> Vec<String> {
    let mut all: Vec<((&String, bool), Vec<_>)> = Vec::new();
    for status in nodes.values().flatten() {
        let health = is_long(&status.health).then_some((&status.health, false));
        for message in health.into_iter().chain(status.warnings.iter().map(|warning| (warning, true))) {
            match all.iter_mut().find(|(known, _)| *known == message) {
                Some((_, ids)) => ids.push(escaped(&status.id)),
                None => all.push((message, vec![escaped(&status.id)])),
            }
        }
    }
    let lines = all.into_iter().map(|((text, warns), ids)| {
        let verb = if ids.len() == 1 { " warns" } else { " warn" };
        format!("{}{}: {}", ids.join(", "), if warns { verb } else { "" }, escaped(text))
    });
    let transfers = nodes.values().flatten().flat_map(Status::transfer_notes).map(|note| escaped(&note).into_owned());
    lines.chain(transfers).chain(survivor_hint(nodes)).collect()
}

/// If the cluster has lost its majority and has no leader, returns a hint that names the reachable node with the newest data.
fn survivor_hint(nodes: &Statuses) -> Option<String> {
    let answers = || nodes.values().flatten();
    let members = answers().map(|status| status.members.len()).max()?;
    if 2 * answers().count() > members || answers().any(|status| status.leader.is_some()) {
        return None;
    }
    let newest = answers().filter(|status| status.cluster_id.is_some()).max_by_key(|status| status.last_entry())?;
    Some(format!(
        "There is no leader. If the other nodes are lost for good, continue with {}, which has the newest data: see \
         docs/recovery.md, 'When the majority is lost'",
        escaped(&newest.id)
    ))
}

pub(super) async fn print_leader(client: &Client, output: &Output) -> Result<(), Failure> {
    let (id, addr) = leader(client).await?;
    output.result(&json!({ "leader": id, "addr": addr, "leaderId": id }), || escaped(&id).into_owned())
}

/// Returns the name and the address of the leader with the highest term.
pub(super) async fn leader(client: &Client) -> Result<(String, String), Failure> {
    let nodes = client.statuses().await;
    if nodes.values().all(Result::is_err) {
        let remedy = " (start raft-node there, or name others with --nodes)";
        return Err(silence(nodes, |error| {
            Failure::of(Kind::Unreachable, error).context("no node answers").remedy(remedy)
        }));
    }
    let newest = Status::with_newest_leader(&nodes).filter(|status| !status.members.is_empty());
    let leader = newest.and_then(|status| status.leader.clone().zip(status.leader_addr.clone()));
    leader.ok_or_else(|| Failure::new(Kind::NoLeader, "there is no leader (raft-ctl status shows the reason)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(answers: &[Value]) -> Statuses {
        answers.iter().map(|status| (status["nodeId"].to_string(), Ok(Status::from_json(status.clone())))).collect()
    }

    #[test]
    fn identical_warnings_are_merged_into_one_line() {
        let long = "the same reason ".repeat(10);
        let short = "no leader";
        let status =
            |id: &str, health: &str| json!({ "nodeId": id, "leaderId": "n1", "health": health, "members": [] });
        let lines = warnings(&nodes(&[status("n1", &long), status("n2", short), status("n3", &long)]));
        assert_eq!(lines, [format!("n1, n3: {long}")]);
    }

    #[test]
    fn learner_is_not_shown_as_follower() {
        for (role, shown) in [("follower", "learner"), ("halted", "halted")] {
            let status = Status::from_json(json!({ "nodeId": "n4", "role": role, "nonVoter": "learner" }));
            assert_eq!(state(&status), shown);
        }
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
