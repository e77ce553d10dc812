//! Checks a run against the model.
//!
//! The committed log suggests a serial order: a write takes effect at its first entry, and a read after the last entry that its node had
//! applied. The run is strictly serializable if the model gives the same answers in this order, and the order agrees with real time.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::request::Reply;
use netbelt_protocols::raft::Payload;
use serde::Serialize;

use super::contender::{COUNTER, LOCK, parse_counter};
use super::journal::{Journal, Question, Return, Seen, Sight};
use super::model::Model;
use super::timing::{LeaseChecker, Timing};

/// The limits of the history that a node can have. None grows into another.
pub(super) const HISTORY_LIMITS: [u64; 3] = [500, 3000, 10_000];

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    pub committed: usize,
    pub answered: usize,
    /// Writes that are in the log more than once.
    pub repeated: usize,
    pub leases_expired: usize,
    pub locks_taken: usize,
    pub fenced_writes: usize,
    pub changes_watched: usize,
    /// Logged limits of the history that exceed the base of their leader.
    pub grown_limits: usize,
}

crate::add_by_field!(Figures: committed, answered, repeated, leases_expired, locks_taken, fenced_writes, changes_watched, grown_limits);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            committed,
            answered,
            repeated,
            leases_expired,
            locks_taken,
            fenced_writes,
            changes_watched,
            grown_limits,
        } = self;
        write!(
            f,
            "{committed} entries committed, {answered} requests answered, {repeated} writes repeated, {leases_expired} leases \
             expired, {locks_taken} locks taken, {fenced_writes} fenced writes, {changes_watched} changes watched, \
             {grown_limits} grown limits of the history"
        )
    }
}

/// The index of each entry of a write, with the model's response.
type Entries = Vec<(usize, Reply)>;

pub(super) fn check(journal: &Journal, timing: &Timing) -> Result<Figures, String> {
    let Journal { calls, returns, log, .. } = journal;
    let writes = calls.iter().enumerate().filter(|(_, call)| call.question.is_write());
    let writes: BTreeMap<_, _> =
        writes.filter_map(|(number, call)| Some((call.encoded.clone()?.into_bytes(), number))).collect();
    let mut by_index: Vec<_> = returns.iter().collect();
    by_index.sort_by_key(|answer| std::cmp::Reverse(answer.sight.applied));
    let mut model = Model::default();
    let mut leases = LeaseChecker::new(timing, log);
    let mut entries = vec![Entries::new(); calls.len()];
    let mut grown_limits = 0;
    // Before the first entry, which is a no-op, the state is the same as after it.
    for (index, logged) in (1..).zip(log) {
        if let Payload::Command(bytes) = &logged.entry.payload {
            let entry = Entry::decode(bytes.clone()).map_err(|error| format!("entry {index} is {error}"))?;
            grown_limits +=
                usize::from(matches!(entry, Entry::LimitHistory(limit) if !HISTORY_LIMITS.contains(&limit)));
            let call = writes.get(&Entry::without_tag(bytes.clone())).copied();
            if let (Some(response), Some(call)) = (model.apply(index, &entry), call) {
                entries[call].push((index, response));
            }
            leases.on_entry(index, call.map(|call| calls[call].sent), &model.leases)?;
        }
        while let Some(answer) = by_index.pop_if(|answer| answer.sight.applied <= index) {
            check_read(&mut model, &calls[answer.call].question, answer)?;
            if let Some(key) = &answer.holder {
                check_holder(&model, key)?;
            }
        }
    }
    if let Some(Return { node, .. }) = by_index.first() {
        return Err(format!("durability: {node} has answered from entries that are lost"));
    }
    check_order(journal, &entries)?;
    let watched = |answer: &Return| match &answer.sight.seen {
        Seen::Changes { events, .. } => events.as_ref().map_or(0, Vec::len),
        Seen::Response(_) | Seen::Done | Seen::Failure(_) => 0,
    };
    Ok(Figures {
        committed: log.len(),
        answered: returns.len(),
        repeated: entries.iter().filter(|entries| entries.len() > 1).count(),
        leases_expired: leases.expired,
        locks_taken: returns.iter().filter(|answer| answer.holder.is_some()).count(),
        fenced_writes: check_counter(&model)?,
        changes_watched: returns.iter().map(watched).sum(),
        grown_limits,
    })
}

fn check_read(model: &mut Model, question: &Question, answer: &Return) -> Result<(), String> {
    let Return { node, sight: Sight { seen, applied, base }, .. } = answer;
    model.check_base(*base).map_err(|what| format!("{what} on {node}"))?;
    let (property, expected) = match question {
        Question::Request(request) | Question::Stale(request) if request.is_read() => {
            ("serializability", Seen::Response(model.answer(request, *base)))
        }
        Question::Watch { after } => {
            let events = (after >= base).then(|| model.events_after(*after).to_vec());
            ("watch", Seen::Changes { through: model.version(), events })
        }
        Question::Plain(_) | Question::Request(_) | Question::Stale(_) => return Ok(()),
    };
    if *seen != expected {
        return Err(format!(
            "{property}: after entry {applied}, {node} answered {question:?} with {seen:?} instead of {expected:?}"
        ));
    }
    Ok(())
}

fn check_holder(model: &Model, holder: &Bytes) -> Result<(), String> {
    let queue = model.keys_at(model.version()).iter().filter(|(key, _)| key.starts_with(LOCK));
    let first = queue.min_by_key(|(_, record)| record.created).map(|(key, _)| key);
    if first != Some(holder) {
        return Err(format!("lock fairness: {holder:?} took the lock, but the first in the queue was {first:?}"));
    }
    Ok(())
}

/// Checks that no increment is lost and that the tokens grow. Returns the count.
fn check_counter(model: &Model) -> Result<usize, String> {
    let mut last = (0, 0);
    for event in model.events_after(0).iter().filter(|event| event.key == COUNTER) {
        let next = event.new.as_ref().and_then(|record| parse_counter(&record.current.value)).unwrap_or_default();
        if next.0 != last.0 + 1 || next.1 <= last.1 {
            return Err(format!("fencing: the count and the token went from {last:?} to {next:?}"));
        }
        last = next;
    }
    Ok(last.0 as usize)
}

/// Checks the answers to writes, and that no call takes effect before a call that had returned when it was sent.
fn check_order(Journal { calls, returns, .. }: &Journal, entries: &[Entries]) -> Result<(), String> {
    for (call, entries) in calls.iter().zip(entries).filter(|(call, _)| !call.has_session()) {
        if entries.len() > usize::from(!call.is_refused) {
            return Err(format!("exactly-once: {:?} was applied twice, or although it was refused", call.question));
        }
    }
    // The highest index that the first N answers have shown.
    let mut shown = vec![0];
    for Return { call, node, sight: Sight { seen, applied, .. }, .. } in returns {
        let entries = &entries[*call];
        let call = &calls[*call];
        let question = &call.question;
        let mut index = *applied;
        if question.is_write() {
            if !entries.iter().any(|(_, expected)| matches!(seen, Seen::Response(seen) if seen == expected)) {
                return Err(format!(
                    "serializability: {node} answered {question:?} with {seen:?}, but the log gives {entries:?}"
                ));
            }
            index = entries[0].0;
            if call.is_switched && index > *applied {
                return Err(format!(
                    "read your write: {node} acknowledged entry {index}, but had applied only {applied}"
                ));
            }
        }
        let earliest = shown[call.follows] + usize::from(question.is_write());
        if index < earliest && matches!(question, Question::Plain(_) | Question::Request(_)) {
            return Err(format!(
                "real-time order: {question:?} took effect on {node} at entry {index}, before {earliest}"
            ));
        }
        shown.push(index.max(shown[shown.len() - 1]));
    }
    Ok(())
}
