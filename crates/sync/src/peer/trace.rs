//! Converts the history of a file to input for `netsim draw`. The diagram has one row per device and one colour per version.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::trace::event::{Flight, Moment, What};
use netbelt_wire::trace::facts::{Label, Look, facts};
use serde_json::json;

use super::device_names::{DeviceNames, format_time, short_id};
use super::error::Error;
use super::home::Home;
use super::past::logged_path;
use crate::merge::{DeviceId, Entry, Event, EventId, RelPath, Rule, Why};

/// Returns the names of the devices, and the history of `path` as a trace. If device B overwrote a version from device A, an arrow from
/// A to B shows the transfer of that version.
pub fn trace(path: &RelPath, home: &Home) -> Result<(Vec<String>, Vec<Moment>), Error> {
    let history = home.read_log(false)?;
    let device_names = DeviceNames::of(home)?;
    let path = logged_path(&history, path);
    let events: Vec<Event> = history.events().filter(|event| event.change.path == *path).collect();
    if events.is_empty() {
        return Err(Error::UnknownPath(path.clone()));
    }
    let mut lanes = BTreeMap::<DeviceId, usize>::new();
    for event in &events {
        let next = lanes.len() + 1;
        lanes.entry(event.author.device).or_insert(next);
    }
    let known: BTreeMap<EventId, &Event> = events.iter().map(|event| (event.id, event)).collect();
    let lane = |event: &Event| lanes[&event.author.device];
    let version = |event: &Event| match &event.change.entry {
        None => "deleted".to_owned(),
        Some(Entry::File { size, .. }) => format!("{}, {size} bytes", short_id(&event.id)),
        Some(Entry::Directory { .. }) => "a directory".to_owned(),
        Some(Entry::Symlink { .. }) => format!("{}, a link", short_id(&event.id)),
    };
    let has = |node: usize, event: &Event| {
        let facts = facts([("state", json!(version(event))), ("of", json!(device_names.name(&event.author.device)))]);
        What::Changed { node, look: Look::new("role", facts) }
    };
    let line = |number: usize, text: String| What::Line { number, text };
    let flight = |event: &Event, to: usize| {
        let label = Label::new("version", facts([("content", json!(version(event)))]));
        let id = u64::from_be_bytes(*event.id.0.first_chunk().expect("an id is longer")) >> 16 ^ to as u64;
        Flight { id, from: lane(event), to, label }
    };
    // Each change takes two columns: first the device receives the versions that it will replace, and then it makes the change.
    let mut all: Vec<(u64, What)> = lanes.values().map(|node| (1, What::Started { node: *node, records: 0 })).collect();
    let step =
        |event: &Event| 2 * (1 + events.iter().position(|other| other.id == event.id).unwrap_or_default()) as u64;
    for event in &events {
        for before in
            event.change.replaces.iter().filter_map(|id| known.get(id)).filter(|before| lane(before) != lane(event))
        {
            all.push((step(before), What::Sent(flight(before, lane(event)))));
            all.push((step(event) - 1, What::Delivered(flight(before, lane(event)))));
            all.push((step(event) - 1, has(lane(event), before)));
        }
        all.push((step(event), has(lane(event), event)));
        let what = if event.change.entry.is_none() { "deleted" } else { "changed" };
        let text = format!("{}: {what}, {}", device_names.name(&event.author.device), format_time(event.time));
        all.push((step(event), line(step(event) as usize, text)));
    }
    if let Why::Won { winner, rule, .. } = history.tree().why(path)
        && let Some(winner) = known.get(&winner)
    {
        let because = match rule {
            Rule::ExistsOverDelete => "a change wins over a deletion",
            Rule::DirectoryFirst => "a directory wins over a file",
            Rule::Newer => "it is newer",
            Rule::LargerId => "its id is larger",
        };
        let at = 2 * events.len() as u64 + 2;
        let text = format!("{} wins: {because}", short_id(&winner.id));
        for node in lanes.values() {
            all.push((at, has(*node, winner)));
        }
        all.push((at, line(at as usize, text)));
        all.push((at + 2, has(lane(winner), winner))); // extend the picture, so that the final state is visible
    }
    all.sort_by_key(|(step, _)| *step);
    let moment = |(step, what): (u64, What)| Moment { at: Duration::from_secs(step), step, what };
    let moments: Vec<_> = all.into_iter().map(moment).collect();
    let mut names: Vec<_> = lanes.iter().map(|(device, lane)| (*lane, device_names.name(device))).collect();
    names.sort();
    Ok((names.into_iter().map(|(_, name)| name).collect(), moments))
}
