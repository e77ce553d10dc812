//! A compact summary of the events that a peer has. Other peers use the summary to find the events that they must send.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{Wire, WireError, take};

use super::id::{Author, DeviceId, EventId};

/// A sample of the event ids that a peer has, grouped by author. Another peer uses it to find the last event that both peers have, or a
/// slightly older one. This works because an author's events form chains, and a peer never has an event without its predecessors. For each
/// of the newest `MAX_BRANCHES` chains, the sample holds the last event and the events 1, 2, 4, 8, ... positions before the last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Known(pub(super) BTreeMap<Author, Vec<EventId>>);

impl Known {
    pub(crate) fn ids(&self) -> impl Iterator<Item = &EventId> {
        self.0.values().flatten()
    }

    pub(crate) fn authors(&self) -> impl Iterator<Item = Author> {
        self.0.keys().copied()
    }
}

/// Encodes each author, in ascending order, as: device id, random id of the directory, number of event ids, and the event ids.
impl Wire for Known {
    fn encode(&self, out: &mut BytesMut) {
        for (author, ids) in &self.0 {
            out.put_slice(&author.device.0);
            out.put_u64(author.incarnation);
            out.put_u16(u16::try_from(ids.len()).expect("few branches are told"));
            for id in ids {
                out.put_slice(&id.0);
            }
        }
    }

    fn decode(mut from: Bytes) -> Result<Self, WireError> {
        let mut known = BTreeMap::new();
        while from.has_remaining() {
            let mut device = [0; 32];
            from.try_copy_to_slice(&mut device)?;
            let author = Author { device: DeviceId(device), incarnation: from.try_get_u64()? };
            let count = from.try_get_u16()?;
            let ids = take(&mut from, 32 * usize::from(count))?;
            if count == 0 || known.last_key_value().is_some_and(|(last, _)| *last >= author) {
                return Err(WireError::Bad("order of authors"));
            }
            known.insert(author, ids.as_chunks().0.iter().copied().map(EventId).collect());
        }
        Ok(Self(known))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    fn known() -> impl Strategy<Value = Known> {
        let author = any::<([u8; 32], u64)>();
        let author = author.prop_map(|(device, incarnation)| Author { device: DeviceId(device), incarnation });
        btree_map(author, vec(any::<[u8; 32]>().prop_map(EventId), 1..5), 0..5).prop_map(Known)
    }

    fn encoded(known: &Known) -> Bytes {
        let mut out = BytesMut::new();
        known.encode(&mut out);
        out.freeze()
    }

    proptest! {
        #[test]
        fn decoded_summary_equals_original(known in known()) {
            prop_assert_eq!(Known::decode(encoded(&known)), Ok(known));
        }

        #[test]
        fn decoder_accepts_only_canonical_encoding(known in known(), at: prop::sample::Index, byte: u8, cut: prop::sample::Index) {
            let mut bytes = encoded(&known).to_vec();
            if !bytes.is_empty() {
                let at = at.index(bytes.len());
                bytes[at] = byte;
                bytes.truncate(cut.index(bytes.len() + 1));
            }
            let bytes = Bytes::from(bytes);
            if let Ok(known) = Known::decode(bytes.clone()) {
                prop_assert_eq!(encoded(&known), bytes);
            }
        }
    }
}
