//! Spreads the handover of items to nodes of other programs over time.
//!
//! libtorrent bans an address that sends 50 datagrams within ten seconds. [`QueryRate`](super::query_rate::QueryRate) keeps one node below that rate, but
//! all holders hand over at the same moment, and they may share an address. A node behind a NAT cannot know that. Each node therefore
//! assumes that all nodes in its table share its address, and takes only its part of one query per second.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_wire::time::Time;

use super::id::{Distance, Id};
use super::message::Contact;
use super::table::{K, Table};

/// Average interval between the queries that one recipient gets from all holders together.
const SHARED_INTERVAL: Duration = Duration::from_secs(1);
/// About this many nodes hold the items of one recipient, however large the network is.
const MAX_HOLDERS: usize = 3 * K;
/// Delay before the first query. The responses to the recipient's join use most of its limit for this long.
const JOIN_TIME: Duration = Duration::from_secs(10);
/// Maximum number of waiting items over all recipients. Beyond it, the node relies on the other holders.
const MAX_WAITING: usize = 1 << 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Trickle {
    recipients: BTreeMap<Contact, Recipient>,
    waiting: usize,
}

#[derive(Clone, Debug)]
struct Recipient {
    due: Time,
    /// Ordered by the distance from this node, so that the holders start with different items.
    items: BTreeSet<(Distance, Id)>,
}

impl Trickle {
    pub(super) fn add(&mut self, now: Time, own: Id, table: &Table, to: Contact, target: Id) {
        if self.waiting < MAX_WAITING {
            // The last byte of an id is random, and keeps the holders out of step.
            let offset = 2 * interval(table) * u32::from(own.0[Id::LEN - 1]) / 256;
            let new = || Recipient { due: now + JOIN_TIME + offset, items: BTreeSet::new() };
            let items = &mut self.recipients.entry(to).or_insert_with(new).items;
            self.waiting += usize::from(items.insert((own.distance(target), target)));
        }
    }

    /// Returns the next item of each recipient that is due. Drops the recipients that have left the table.
    pub(super) fn take_due(&mut self, now: Time, table: &Table) -> Vec<(Contact, Id)> {
        let mut offers = Vec::new();
        self.recipients.retain(|to, recipient| {
            if recipient.due > now {
                return true;
            }
            if !table.contains(*to) {
                self.waiting -= recipient.items.len();
                return false;
            }
            let Some((_, target)) = recipient.items.pop_first() else { return false };
            self.waiting -= 1;
            offers.push((*to, target));
            recipient.due = now + 2 * interval(table); // an item costs a `get` and a `put`
            true
        });
        offers
    }

    pub(super) fn next_due(&self) -> Option<Time> {
        self.recipients.values().map(|recipient| recipient.due).min()
    }
}

fn interval(table: &Table) -> Duration {
    SHARED_INTERVAL * table.len().clamp(1, MAX_HOLDERS) as u32
}
