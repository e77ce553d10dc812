//! `netsim PROTOCOL --script`: runs a script and prints the responses as JSON lines.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};

use serde_json::{Map, Value, json};

use super::results::Results;
use crate::command::escape::escaped;
use crate::command::stdio;
use crate::command::{Failure, Kind};
use crate::sim::jsonl::flight;
use crate::sim::observe::Facts;
use crate::sim::script::{Answer, Command, Late, LostWrite, Refusal, Script, Scripted, Unmet};
use crate::sim::trace::Keep;

/// Maximum length of a script line. A valid line has only a command and a short text.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// Runs the script at `path`. Each response is printed before the next line is read, so the script can be interactive.
pub(super) fn run<S: Scripted>(path: &str, results: &Results<'_>) -> Result<(), Failure> {
    let mut script = Script::<S>::new(if results.has_trace() { Keep::Moments } else { Keep::Nothing });
    let played = play(path, &mut script, results);
    results.trace(script.most_nodes(), true, &script.take_moments())?;
    played?;
    report_lost(&script.lost_writes(), results)
}

/// Reports lost writes: writes that were acknowledged, but are missing on all running nodes at the end of the script.
fn report_lost(writes: &[LostWrite], results: &Results<'_>) -> Result<(), Failure> {
    if writes.is_empty() {
        return Ok(());
    }
    let object = |write: &LostWrite| {
        let mut object = Value::Object(write.facts.clone());
        object["text"] = json!(write.text);
        object
    };
    let lost: Vec<_> = writes.iter().map(object).collect();
    let line = |write: &LostWrite| format!("lost: {}", escaped(&write.text));
    results.finding(&json!({ "lost": lost }), || writes.iter().map(line).collect::<Vec<_>>().join("\n"))
}

fn play<S: Scripted>(path: &str, script: &mut Script<S>, results: &Results<'_>) -> Result<(), Failure> {
    let mut lines: Box<dyn BufRead> = if path == "-" {
        Box::new(stdio::stdin())
    } else {
        let file = File::open(path).map_err(|error| {
            Failure::usage(format!("cannot read the script {path}: {error}. Check the path, or use - for stdin"))
        })?;
        Box::new(BufReader::new(file))
    };
    let name = if path == "-" { "stdin" } else { path };
    for number in 1.. {
        let Some(text) = next_line(&mut lines, name, number)? else { break };
        let mistake = |what: String| Failure::usage(format!("{name}, line {number}, {:?}: {what}", text.trim()));
        let Some(command) = Command::parse(&text).map_err(mistake)? else { continue };
        let answer = script.run(number, text.trim(), &command).map_err(|violation| {
            let line = json!({ "violation": violation.to_string(), "line": number, "command": text.trim() });
            match results.line(&line.to_string()) {
                Ok(()) => Failure::new(Kind::No, format!("{name}, line {number}: {violation}")),
                Err(failure) => failure,
            }
        })?;
        if let Answer::Refused(Refusal::Mistake(what)) = answer {
            return Err(mistake(what));
        }
        let unmet = match (&command, &answer) {
            (Command::Expect(node, _), Answer::Unmet(unmet)) => Some(describe_mismatch(*node, unmet)),
            _ => None,
        };
        let late = script.take_late();
        let answered_at_once = matches!(answer, Answer::Asked) && !late.is_empty();
        if !answered_at_once {
            for value in answers(&command, answer, number, script) {
                results.line(&value.to_string())?;
            }
        }
        for Late { ok, facts } in late {
            let mut object = json!({ "ok": ok, "line": number });
            put(&mut object, facts);
            results.line(&object.to_string())?;
        }
        if let Some(what) = unmet {
            return Err(Failure::new(Kind::No, format!("{name}, line {number}, {:?}: {what}", text.trim())));
        }
    }
    Ok(())
}

/// Describes a failed `expect` command: the actual values and the expected values.
fn describe_mismatch(node: usize, unmet: &[Unmet]) -> String {
    let fields = |value: fn(&Unmet) -> &str| {
        unmet.iter().map(|unmet| format!("{}={}", unmet.field, value(unmet))).collect::<Vec<_>>().join(" ")
    };
    format!("n{node} has {}, not {}", fields(|unmet| &unmet.found), fields(|unmet| &unmet.expected))
}

fn next_line(lines: &mut impl BufRead, path: &str, number: usize) -> Result<Option<String>, Failure> {
    let mut bytes = Vec::new();
    let read = lines.take(MAX_LINE_BYTES + 1).read_until(b'\n', &mut bytes);
    read.map_err(|error| Failure::local(format!("cannot read the script {path}: {error}")))?;
    if bytes.len() as u64 > MAX_LINE_BYTES {
        return Err(Failure::usage(format!("{path}, line {number}: the line is longer than {MAX_LINE_BYTES} bytes")));
    }
    match String::from_utf8(bytes) {
        Ok(text) if text.is_empty() => Ok(None),
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(Failure::usage(format!("{path}, line {number}: the line is not UTF-8 text"))),
    }
}

/// Converts a command's result into JSON objects. Most commands yield one object. The command `state` yields one per node, and the command
/// `pending` yields one per message plus a final object.
fn answers<S: Scripted>(command: &Command<S>, answer: Answer, line: usize, script: &Script<S>) -> Vec<Value> {
    let mut object = json!({ "ok": true, "line": line });
    let mut before = Vec::new();
    match command {
        Command::Own(own) => put(&mut object, S::repeats(own)),
        Command::Expect(node, _) => object["id"] = json!(node),
        _ => {}
    }
    match answer {
        Answer::Done => {}
        Answer::Told(facts) => put(&mut object, facts),
        Answer::Asked => object["waiting"] = json!(true),
        Answer::Moved(count) => object["messages"] = json!(count),
        Answer::Refused(refusal) => {
            object["ok"] = json!(false);
            object["error"] = json!(refusal.to_string());
            if let Refusal::NotLeader { leader } = refusal {
                object["leader"] = json!(leader);
            }
        }
        Answer::States(states) => return states.into_iter().map(Value::Object).collect(),
        Answer::Pending(flights) => before = flights.iter().map(flight).collect(),
        Answer::Listed(lines) => before = lines.into_iter().map(Value::Object).collect(),
        Answer::Unmet(unmet) => {
            let fields = |value: fn(&Unmet) -> &str| {
                unmet.iter().map(|unmet| (unmet.field.to_owned(), json!(value(unmet)))).collect::<Map<_, _>>()
            };
            object["ok"] = json!(false);
            object["error"] = json!("not as expected");
            object["expected"] = fields(|unmet| &unmet.expected).into();
            object["found"] = fields(|unmet| &unmet.found).into();
        }
    }
    object["in_flight"] = json!(script.in_flight());
    before.push(object);
    before
}

fn put(object: &mut Value, facts: Facts) {
    if let Some(object) = object.as_object_mut() {
        object.extend(facts);
    }
}
