//! Records every entry that any node has stored, with its predecessor. The checker can thus reconstruct every log, even after compaction.

use std::collections::BTreeMap;

use bytes::Bytes;
use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::replica::{Entry, Epoch, Offset, Payload, Position, Term};

/// A key and its new value. `None` is a deletion.
pub(super) type Write = (Bytes, Option<Bytes>);

/// All known entries, grouped by epoch (period of leadership).
#[derive(Clone, Debug, Default)]
pub(super) struct Chains {
    chains: BTreeMap<Epoch, Chain>,
    /// The position of the entry that wrote each value. Every written value is unique.
    values: BTreeMap<Bytes, Position>,
}

/// The consecutive entries that one leader has appended.
#[derive(Clone, Debug)]
struct Chain {
    /// Position of the entry that precedes the first entry of the epoch.
    before: Position,
    entries: Vec<(Entry, Option<Write>)>,
}

impl Chain {
    fn index_of(&self, offset: Offset) -> Option<usize> {
        usize::try_from(offset.0.checked_sub(self.before.offset.0 + 1)?).ok()
    }
}

impl Chains {
    /// Records a durable entry whose predecessor is `before`. Fails if a different entry or predecessor is recorded for the same position.
    pub(super) fn record(&mut self, entry: &Entry, before: Position) -> Result<(), String> {
        let position = entry.position;
        let chain = self.chains.entry(position.epoch).or_insert_with(|| Chain { before, entries: Vec::new() });
        let place = chain.index_of(position.offset);
        let follows = match place {
            Some(0) => before == chain.before,
            Some(_) => before.epoch == position.epoch && before.offset == position.offset.prev(),
            None => false,
        };
        let known = place.and_then(|place| chain.entries.get(place));
        let is_same = known.is_none_or(|(known, _)| known == entry);
        if !follows || !is_same || place.is_some_and(|place| place > chain.entries.len()) {
            return Err(format!(
                "log matching: {entry:?} after {before:?}, known was {known:?} after {:?}",
                chain.before
            ));
        }
        if known.is_none() {
            let write = written(entry);
            if let Some((_, Some(value))) = &write {
                self.values.insert(value.clone(), position);
            }
            chain.entries.push((entry.clone(), write));
        }
        Ok(())
    }

    /// Returns the predecessor of the entry at `position`.
    pub(super) fn before(&self, position: Position) -> Option<Position> {
        let chain = self.chains.get(&position.epoch)?;
        match chain.index_of(position.offset)? {
            0 => Some(chain.before),
            place if place <= chain.entries.len() => Some(Position { offset: position.offset.prev(), ..position }),
            _ => None,
        }
    }

    /// Returns true if the log that ends at `last` contains `entry`.
    pub(super) fn holds(&self, mut last: Position, entry: Position) -> bool {
        loop {
            if last.epoch == entry.epoch {
                return entry.offset <= last.offset;
            }
            match self.chains.get(&last.epoch) {
                Some(chain) if last.offset > entry.offset => last = chain.before,
                Some(_) | None => return false,
            }
        }
    }

    /// Returns the position of the entry at `offset` in the log that ends at `last`.
    pub(super) fn at(&self, mut last: Position, offset: Offset) -> Option<Position> {
        while let Some(chain) = self.chains.get(&last.epoch) {
            if offset > last.offset {
                return None;
            }
            if offset > chain.before.offset {
                return Some(Position { offset, ..last });
            }
            last = chain.before;
        }
        (last == Position::ORIGIN && offset == Offset(0)).then_some(last)
    }

    /// Returns the value of `key` after applying the log that ends at `last`.
    pub(super) fn value(&self, mut last: Position, key: &Bytes) -> Option<Bytes> {
        while let Some(chain) = self.chains.get(&last.epoch) {
            let most = chain.index_of(last.offset)?;
            let known = chain.entries.iter().take(most + 1).rev();
            let mut writes = known.filter_map(|(_, write)| write.as_ref()).filter(|(written, _)| written == key);
            if let Some((_, value)) = writes.next() {
                return value.clone();
            }
            last = chain.before;
        }
        None
    }

    /// Returns all keys and values after applying the log that ends at `last`.
    pub(super) fn store(&self, mut last: Position) -> BTreeMap<Bytes, Bytes> {
        let mut latest: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
        while let Some(chain) = self.chains.get(&last.epoch) {
            let most = chain.index_of(last.offset).map_or(0, |place| place + 1);
            for (key, value) in chain.entries.iter().take(most).rev().filter_map(|(_, write)| write.as_ref()) {
                latest.entry(key.clone()).or_insert_with(|| value.clone());
            }
            last = chain.before;
        }
        latest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
    }

    /// Returns the position of the entry that wrote `value`, if that entry ever became durable.
    pub(super) fn of_value(&self, value: &Bytes) -> Option<Position> {
        self.values.get(value).copied()
    }

    /// Returns the positions of the entries with this `term`, `offset` and `write`. A term with several leaders can have several matches.
    pub(super) fn of_write(&self, term: Term, offset: Offset, write: &Write) -> Vec<Position> {
        let from = Epoch { term, history: 0 };
        let to = Epoch { term, history: u64::MAX };
        let is_it = |(epoch, chain): (&Epoch, &Chain)| {
            let (_, known) = chain.entries.get(chain.index_of(offset)?)?;
            (known.as_ref() == Some(write)).then_some(Position { epoch: *epoch, offset })
        };
        self.chains.range(from..=to).filter_map(is_it).collect()
    }
}

fn written(entry: &Entry) -> Option<Write> {
    let Payload::Write(request) = &entry.payload else { return None };
    match SessionRequest::decode(request.clone()).ok()?.operation {
        Operation::Set { key, value, .. } => Some((key, Some(value))),
        Operation::Delete { key, .. } => Some((key, None)),
        Operation::InitCluster { .. } => None,
    }
}
