//! Packs consecutive steps of the [history](super::changes), which holds most of a busy node's memory.
//!
//! A step stores the record that it has replaced. It shares its new record with the store until the key changes again, and then refers to
//! that later step. So each value exists once, and freeing the oldest step affects no other.

use bytes::Bytes;

use super::command::Versioned;
use super::leases::LeaseId;
use super::record::Record;

/// A replaced value up to this size is copied into the segment. A larger one is worth the 80 bytes of its own allocation.
const MAX_PACKED_VALUE: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Segment {
    slots: Vec<Slot>,
    /// The [`Packed`] steps, until the segment is full.
    open: Vec<u8>,
    /// The same afterwards, when clones and readers share them.
    sealed: Bytes,
    unpacked_values: Vec<Bytes>,
}

#[derive(Clone, Debug)]
struct Slot {
    offset: u32,
    /// The distance to the step that has replaced `record`, or 0.
    later: u32,
    record: Option<Box<Record>>,
}

/// The record after a step.
pub(super) enum New<'a> {
    Deleted,
    Record(&'a Record),
    /// It is the previous record of the step at this distance.
    Later(u64),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Head<'a> {
    pub(super) version: u64,
    pub(super) key: &'a [u8],
    /// The position of the key's previous step, which may have been trimmed.
    pub(super) earlier: u64,
    /// What the step counts towards the limit of the history.
    pub(super) memory: u64,
}

/// A step whose previous record is not decoded yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Packed<'a> {
    pub(super) head: Head<'a>,
    previous: &'a [u8],
    segment: &'a Segment,
}

impl Segment {
    /// Ends this segment, and returns one with room for steps of the same size.
    pub(super) fn successor(&mut self) -> Self {
        self.sealed = std::mem::take(&mut self.open).into_boxed_slice().into();
        let open = Vec::with_capacity(self.sealed.len() + self.sealed.len() / 8);
        Self { slots: Vec::with_capacity(self.slots.len()), open, ..Self::default() }
    }

    pub(super) fn push(&mut self, head: Head<'_>, record: Option<Record>, previous: Option<Record>) {
        let data = &mut self.open;
        let offset = u32::try_from(data.len()).expect("a segment has a few hundred keys");
        put_numbers(data, [head.version, head.earlier, head.memory, head.key.len() as u64]);
        data.extend_from_slice(head.key);
        if let Some(Record { current: Versioned { value, version }, created, writes, lease }) = previous {
            // A large delete would copy all its values, while no new ones reuse their memory.
            let is_packed = value.len() <= MAX_PACKED_VALUE && record.is_some();
            let place = if is_packed { 0 } else { self.unpacked_values.len() as u64 + 1 };
            put_numbers(data, [place, version, created, writes, lease.map_or(0, LeaseId::get).cast_unsigned()]);
            if is_packed { data.extend_from_slice(&value) } else { self.unpacked_values.push(value) }
        }
        self.slots.push(Slot { offset, later: 0, record: record.map(Box::new) });
    }

    pub(super) fn get(&self, index: usize) -> Packed<'_> {
        let data: &[u8] = if self.open.is_empty() { &self.sealed } else { &self.open };
        let end = self.slots.get(index + 1).map_or(data.len(), |next| next.offset as usize);
        let mut data = &data[self.slots[index].offset as usize..end];
        let [version, earlier, memory, key_len] = take_numbers(&mut data);
        let (key, previous) = data.split_at(key_len as usize);
        Packed { head: Head { version, key, earlier, memory }, previous, segment: self }
    }

    pub(super) fn new_record(&self, index: usize) -> New<'_> {
        match &self.slots[index] {
            Slot { record: Some(record), .. } => New::Record(record),
            Slot { later: 0, .. } => New::Deleted,
            Slot { later, .. } => New::Later((*later).into()),
        }
    }

    /// Drops the new record of a step, if it is the one that the step at `distance` has `replaced`.
    pub(super) fn refer_to_later(&mut self, index: usize, distance: u64, replaced: &Record) {
        let identity = |Record { current, created, writes, lease }: &Record| {
            (current.value.as_ptr_range(), current.version, *created, *writes, *lease)
        };
        let slot = &mut self.slots[index];
        if let Ok(distance) = u32::try_from(distance)
            && slot.record.take_if(|record| identity(record) == identity(replaced)).is_some()
        {
            slot.later = distance;
        }
    }

    /// Drops the values of a step that is never read again, because they can be large.
    pub(super) fn free(&mut self, index: usize) {
        self.slots[index].record = None;
        if let [place @ (1..)] = take_numbers(&mut self.get(index).previous) {
            self.unpacked_values[place as usize - 1] = Bytes::new();
        }
    }
}

impl Packed<'_> {
    pub(super) const fn has_previous(self) -> bool {
        !self.previous.is_empty()
    }

    pub(super) fn previous(mut self) -> Option<Record> {
        let [place, version, created, writes, lease] = self.has_previous().then(|| take_numbers(&mut self.previous))?;
        let value = match place.checked_sub(1) {
            Some(index) => self.segment.unpacked_values[index as usize].clone(),
            None if self.segment.open.is_empty() => self.segment.sealed.slice_ref(self.previous),
            None => Bytes::copy_from_slice(self.previous),
        };
        Some(Record {
            current: Versioned { value, version },
            created,
            writes,
            lease: LeaseId::new(lease.cast_signed()),
        })
    }
}

/// Appends the numbers in LEB128.
fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    for mut number in numbers {
        while number >= 0x80 {
            out.push(number as u8 | 0x80);
            number >>= 7;
        }
        out.push(number as u8);
    }
}

/// Returns zeros after the end of `from`.
fn take_numbers<const N: usize>(from: &mut &[u8]) -> [u64; N] {
    let mut numbers = [0; N];
    let mut index = 0;
    let mut shift = 0;
    while index < N
        && let [byte, rest @ ..] = *from
    {
        *from = rest;
        numbers[index] |= ((*byte & 0x7f) as u64) << shift;
        (index, shift) = if *byte < 0x80 { (index + 1, 0) } else { (index, shift + 7) };
    }
    numbers
}
