//! The room that the members have for a longer history. A node whose history may grow states its room when it dials a peer:
//!
//! ```text
//! netbelt-history-room: 58720256 1073741824     the data that its memory allows, and the spare bytes of its disk
//! ```
//!
//! Its pulses (`net::pulse`) update the second number. A member without this header prevents the growth.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_os::lock::Mutex;
use netbelt_protocols::memory::HistoryRoom;
use netbelt_wire::node_id::NodeId;

use super::budget::Budget;

const HEADER: HeaderName = HeaderName::from_static("netbelt-history-room");
/// Kubernetes expects that a paged list can continue for this long.
const WINDOW: Duration = Duration::from_secs(300);
const MOST_GROWTH: u64 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offer {
    data: u64,
    disk: u64,
}

impl Offer {
    /// Returns an empty offer if the header is absent or invalid.
    pub(crate) fn in_headers(headers: &HeaderMap) -> Self {
        let parse = || {
            let (data, disk) = headers.get(HEADER)?.to_str().ok()?.split_once(' ')?;
            Some(Self { data: data.parse().ok()?, disk: disk.parse().ok()? })
        };
        parse().unwrap_or_default()
    }
}

/// The latest offer of this node, and of each peer that has connected since its start.
#[derive(Debug)]
pub(crate) struct Offers {
    id: NodeId,
    offers: Mutex<BTreeMap<NodeId, Offer>>,
}

impl Offers {
    pub(crate) fn new(id: NodeId) -> Self {
        Self { id, offers: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Offer>> {
        self.offers.lock()
    }

    /// Returns true if the offer has changed.
    pub(super) fn record(&self, id: NodeId, offer: Offer) -> bool {
        self.lock().insert(id, offer) != Some(offer)
    }

    pub(crate) fn set_spare_disk(&self, disk: u64) {
        self.record(self.id, Offer { data: Budget::of_process().data(), disk });
    }

    pub(crate) fn update_disk(&self, peer: NodeId, disk: u64) {
        self.lock().entry(peer).and_modify(|offer| offer.disk = disk);
    }

    pub(super) fn introduce(&self, headers: &mut HeaderMap) {
        let Offer { data, disk } = self.lock().get(&self.id).copied().unwrap_or_default();
        headers.insert(HEADER, HeaderValue::try_from(format!("{data} {disk}")).expect("the text is ASCII"));
    }

    /// Returns the room that all `members` have, if the store may take `max_data`, and the smallest volume has this size.
    pub(crate) fn room(
        &self,
        max_data: u64,
        volume: Option<u64>,
        members: impl Iterator<Item = NodeId>,
    ) -> HistoryRoom {
        let mut room =
            HistoryRoom { window: WINDOW, most: u64::MAX, total: u64::MAX, disk: u64::MAX, knows_all_members: true };
        let offers = self.lock();
        for id in members.chain([self.id]) {
            let Some(Offer { data, disk }) = offers.get(&id).copied() else {
                room.knows_all_members = false;
                continue;
            };
            let budget = Budget::for_data(data).on_volume(volume.unwrap_or(u64::MAX));
            let base = budget.limits(max_data).history;
            room.most = room.most.min(MOST_GROWTH * base);
            // A given limit of the data can exceed the memory or the volume of a member.
            room.total = room.total.min(max_data.min(budget.data()).saturating_add(base));
            room.disk = room.disk.min(disk);
        }
        room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn smallest_room_of_a_member_applies() {
        let [n1, n2, n3, n4, n5] = [1, 2, 3, 4, 5].map(NodeId::numbered);
        let offers = Offers::new(n1);
        offers.record(n1, Offer { data: 1024 << 20, disk: 70 });
        offers.record(n2, Offer { data: 48 << 20, disk: 90 });
        offers.record(n3, Offer { data: 4096 << 20, disk: 50 });
        offers.record(n4, Offer::in_headers(&HeaderMap::new()));
        let room = |peer| {
            let room = offers.room(512 << 20, None, [peer].into_iter());
            (room.most >> 20, room.total >> 20, room.disk, room.knows_all_members)
        };
        let expected = [(48, 60, 70, true), (512, 640, 50, true), (0, 0, 0, true), (512, 640, 70, false)];
        assert_eq!([n2, n3, n4, n5].map(room), expected);
    }
}
