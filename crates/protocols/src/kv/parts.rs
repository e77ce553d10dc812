//! Encodes the requests of a restore, and validates its parts.

use bytes::{Bytes, BytesMut};
use netbelt_wire::WireError;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};

use super::codec::{Field, decode};
use super::leases::check_ttl;
use super::record::Item;
use super::staging::{Part, Parts, Plan, Restore, Staged, Staging, memory_of_key, memory_of_leases};

impl Restore {
    /// Returns the body for `POST /restore`.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.size());
        self.put(&mut out);
        out.freeze()
    }

    pub fn decode(body: Bytes) -> Result<Self, WireError> {
        decode(body)
    }
}

impl Part {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.size());
        self.put(&mut out);
        out.freeze()
    }

    fn memory(&self) -> u64 {
        let of_item =
            |Item { key, record }: &Item| memory_of_key(key.len(), record.current.value.len(), record.lease.is_some());
        self.items.iter().map(of_item).sum::<u64>() + memory_of_leases(self.leases.len())
    }

    fn is_valid(&self, ranks: u64) -> bool {
        let is_valid_item = |Item { key, record }: &Item| {
            (1..=MAX_KEY_BYTES).contains(&key.len())
                && record.current.value.len() <= MAX_STORED_VALUE_BYTES
                && (1..=record.current.version).contains(&record.created)
                && record.current.version <= ranks
                && record.writes > 0
        };
        self.memory() > 0
            && self.items.iter().all(is_valid_item)
            && self.leases.iter().all(|lease| check_ttl(lease.ttl).is_ok() && lease.remaining <= lease.ttl)
    }
}

impl Field for Parts {
    fn put(&self, out: &mut BytesMut) {
        self.count.put(out);
    }

    fn size(&self) -> usize {
        self.count.size()
    }

    fn take(from: &mut Bytes, depth: usize) -> Result<Self, WireError> {
        Ok(Self { count: Field::take(from, depth)?, ..Self::default() })
    }
}

impl Parts {
    /// Returns false if the part is invalid, or exceeds the plan.
    pub(super) fn insert(&mut self, plan: &Plan, number: u64, bytes: &Bytes) -> bool {
        let part = decode::<Part>(bytes.clone()).ok().filter(|part| part.is_valid(plan.ranks));
        let Some(memory) = part.map(|part| self.memory + part.memory()).filter(|sum| *sum <= plan.memory) else {
            return false;
        };
        let mut chunk = BytesMut::with_capacity(number.size() + bytes.size());
        number.put(&mut chunk);
        bytes.put(&mut chunk);
        (self.memory, self.bytes) = (memory, self.bytes + chunk.len() as u64);
        self.chunks.insert(number, chunk.freeze()).is_none()
    }

    pub(super) fn pop(&mut self) -> Option<Part> {
        let (_, chunk) = self.chunks.pop_first()?;
        let part = decode::<(u64, Bytes)>(chunk).and_then(|(_, bytes)| decode(bytes));
        Some(part.expect("a part is validated when it is staged"))
    }
}

impl Staging {
    pub(super) fn take_chunk(&mut self, from: &mut Bytes) -> Result<(), WireError> {
        let (number, bytes) = Field::take(from, 0)?;
        let Self::Open(Staged { plan, parts, .. }) = self else { return Err(WireError::Bad("restore")) };
        parts.insert(plan, number, &bytes).ok_or(WireError::Bad("part of a restore"))
    }
}
