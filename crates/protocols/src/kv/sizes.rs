//! The bytes that keys and leases take in a snapshot.

/// Encoded size of one key-value pair, excluding the bytes of the key and the value.
pub(super) const ITEM_BYTES: usize = 2 + 8 + 4;
/// By how much a key is larger than in format 2, at most.
pub(super) const EXTRA_ITEM_BYTES: usize = 2 + 8 + 8 + 9 + 1;
/// Encoded size of a lease.
pub(super) const LEASE_BYTES: usize = 8 + 8 + 8 + 1;

/// Returns [`DataSize::on_disk`](crate::memory::DataSize::on_disk) for `keys` whose names and values have this many `bytes`.
pub const fn bytes_on_disk(keys: usize, bytes: usize, leases: usize) -> u64 {
    (bytes + keys * (ITEM_BYTES + EXTRA_ITEM_BYTES) + leases * LEASE_BYTES) as u64
}
