//! The stored form of a history. It has no events, but says which of them must be read from the log.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::WireError;

use super::history::{Branch, History};
use super::id::{Author, DeviceId, WallTime};
use super::record::{EventStatus, Record};
use super::unload::WrongLog;

/// The states of an event, by their code: unloaded, or its status and whether it lost a conflict that is resolved.
const STATES: [Option<(EventStatus, bool)>; 5] = [
    None,
    Some((EventStatus::Head, false)),
    Some((EventStatus::ConflictCopy, false)),
    Some((EventStatus::Replaced, false)),
    Some((EventStatus::Replaced, true)),
];
const NO_FORK_POINT: u32 = u32::MAX;

/// A history in which no event is loaded yet.
pub(crate) struct Outline {
    history: History,
    states: Vec<Option<(EventStatus, bool)>>,
}

impl Outline {
    pub(crate) fn encode(history: &History, out: &mut BytesMut) {
        let tree = &history.tree;
        let mut prefixes = vec![0; history.count()];
        for (prefix, number) in history.ids.iter() {
            prefixes[number as usize] = prefix;
        }
        out.put_u32(history.batches.len() as u32);
        let mut first = 0;
        for (last, position) in &history.batches {
            out.put_u32(position.branch);
            let branch = &history.branches[position.branch as usize];
            if branch.events[0] == first {
                out.put_slice(&branch.author.device.0);
                out.put_u64(branch.author.incarnation);
                out.put_u32(branch.fork_point.unwrap_or(NO_FORK_POINT));
            }
            out.put_u32(last - first);
            for number in first..=*last {
                let is_resolved =
                    |path| tree.conflict_states.get(path).is_some_and(|it| it.resolved_events.contains(&number));
                let state = tree.records.get(number).map(|record| (record.status, is_resolved(&record.path)));
                out.put_u8(STATES.iter().position(|other| *other == state).expect("a resolved event is replaced") as u8);
                out.put_u32(prefixes[number as usize]);
                out.put_u32(tree.records.replaces(number).len() as u32);
                for replaced in tree.records.replaces(number) {
                    out.put_u32(*replaced);
                }
            }
            first = last + 1;
        }
        out.put_u32(history.tombstones.iter().count() as u32);
        for value in history.tombstones.iter().flat_map(|(key, number)| [key, number]) {
            out.put_u32(value);
        }
        for (content, time) in &history.unloaded_versions {
            out.put_u64(*content);
            out.put_i64(time.0);
        }
    }

    pub(crate) fn decode(mut from: &[u8]) -> Result<Self, WireError> {
        let below =
            |value: u32, end: usize| if (value as usize) < end { Ok(value) } else { Err(WireError::Bad("number")) };
        let mut history = History::new();
        let mut states = Vec::new();
        let mut ids = Vec::new();
        let mut replaces = Vec::new();
        for _ in 0..from.try_get_u32()? {
            let branch = below(from.try_get_u32()?, history.branches.len() + 1)?;
            if branch as usize == history.branches.len() {
                let mut device = [0; 32];
                from.try_copy_to_slice(&mut device)?;
                let author = Author { device: DeviceId(device), incarnation: from.try_get_u64()? };
                let fork_point = Some(from.try_get_u32()?).filter(|number| *number != NO_FORK_POINT);
                history.new_branch(author, fork_point.map(|number| below(number, ids.len())).transpose()?);
            }
            for _ in 0..=from.try_get_u32()? {
                states.push(STATES[below(from.try_get_u8()?.into(), STATES.len())? as usize]);
                let prefix = from.try_get_u32()?;
                replaces.clear();
                for _ in 0..from.try_get_u32()? {
                    replaces.push(below(from.try_get_u32()?, ids.len())?);
                }
                ids.push((prefix, history.tree.records.push(&replaces)));
            }
            history.end_batch(branch);
        }
        let tombstones =
            (0..from.try_get_u32()?).map(|_| Ok((from.try_get_u32()?, below(from.try_get_u32()?, ids.len())?)));
        history.tombstones = tombstones.collect::<Result<_, WireError>>()?;
        while from.has_remaining() {
            history.unloaded_versions.push((from.try_get_u64()?, WallTime(from.try_get_i64()?)));
        }
        if history.branches.iter().flat_map(Branch::landmarks).any(|number| states[number as usize].is_none()) {
            return Err(WireError::Bad("state of an event"));
        }
        history.ids = ids.into_iter().collect();
        Ok(Self { history, states })
    }

    pub(crate) const fn batches(&self) -> usize {
        self.history.batches.len()
    }

    /// Loads the events that were loaded before. `read` returns the text of the batch with a number. The history is not settled yet.
    pub(crate) fn load<E: From<WrongLog>>(self, read: impl FnMut(usize) -> Result<Bytes, E>) -> Result<History, E> {
        let Self { mut history, states } = self;
        let numbers: Vec<_> = (0..).zip(&states).filter_map(|(number, state)| state.map(|_| number)).collect();
        history.read_events(&numbers, read, |History { tree, forgets, .. }, number, event| {
            let (status, is_resolved) = states[number as usize].expect("only these events are read");
            forgets.extend(event.change.forgets.then_some(number));
            tree.load(number, Record::new(event, status));
            let path = tree.records[number].path.clone();
            if is_resolved {
                tree.conflict_states.entry(path.clone()).or_default().resolved_events.insert(number);
            }
            tree.dirty.push(path);
        })?;
        Ok(history)
    }
}
