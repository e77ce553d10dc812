//! Limits how fast this node sends queries to one address.
//!
//! libtorrent bans an address that sends 50 datagrams within ten seconds, even on a private network. Any node might run libtorrent, so this
//! node stays below that rate by default. If a response shows that the other node runs netbelt, the limit is relaxed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::endpoint::{Endpoint, Source};
use super::pending::{Transaction, free_if_empty};

/// Average interval between two queries to one address, which allows four queries per second.
const CHARGE: Duration = Duration::from_millis(250);
/// Average interval between queries to a netbelt node at a public address. It is not 0, because that node limits its response rate
/// (`Budget`).
const PUBLIC_CHARGE: Duration = Duration::from_millis(32);
/// How far queries may run ahead of the average rate. This value allows a burst of four queries.
const CREDIT: Duration = Duration::from_millis(750);

#[derive(Clone, Debug, Default)]
pub(super) struct QueryRate {
    accounts: BTreeMap<Source, Account>,
}

#[derive(Clone, Debug, Default)]
struct Account {
    /// Time at which all past queries to this address stop counting against the rate limit. Each query adds `CHARGE`.
    paid_at: Duration,
    /// Queries that the rate limit delays.
    queue: VecDeque<Transaction>,
    /// The ports from which a netbelt node has responded. Queries to them are not rate-limited. Empty for public addresses.
    exempt_ports: BTreeSet<u16>,
}

impl QueryRate {
    /// Returns true if the rate limit allows a query now. If so, counts the query against the limit.
    pub(super) fn try_charge(&mut self, now: Time, to: Source) -> bool {
        let now = now.since_epoch();
        let account = self.accounts.entry(to).or_default();
        let is_allowed = account.paid_at <= now + CREDIT || mutant!("dht_no_pace");
        if is_allowed {
            account.paid_at = account.paid_at.max(now) + CHARGE;
        }
        is_allowed
    }

    /// Relaxes the rate limit after a response from a netbelt node, because netbelt accepts more queries than libtorrent.
    pub(super) fn refund(&mut self, from: Endpoint) {
        if let Some(account) = self.accounts.get_mut(&from.source()) {
            let refund = if from.is_local() { CHARGE } else { CHARGE - PUBLIC_CHARGE };
            account.paid_at = account.paid_at.saturating_sub(refund);
            account.exempt_ports.extend(from.is_local().then_some(from.port()));
        }
    }

    pub(super) fn is_exempt(&self, to: Endpoint) -> bool {
        self.accounts.get(&to.source()).is_some_and(|account| account.exempt_ports.contains(&to.port()))
    }

    pub(super) fn enqueue(&mut self, to: Source, transaction: Transaction) {
        self.accounts.entry(to).or_default().queue.push_back(transaction);
    }

    /// Returns the query that has waited longest for this address.
    pub(super) fn first(&self, to: Source) -> Option<Transaction> {
        self.accounts.get(&to)?.queue.front().copied()
    }

    pub(super) fn dequeue(&mut self, to: Source) {
        self.accounts.get_mut(&to).and_then(|account| account.queue.pop_front());
    }

    /// Returns when the next query may be sent to this address.
    pub(super) fn next_send_time(&self, to: Source) -> Time {
        Time::after_epoch(
            self.accounts.get(&to).map_or(Duration::ZERO, |account| account.paid_at.saturating_sub(CREDIT)),
        )
    }

    /// Returns the addresses that have queued queries.
    pub(super) fn busy(&self) -> impl Iterator<Item = Source> {
        self.accounts.iter().filter(|(_, account)| !account.queue.is_empty()).map(|(source, _)| *source)
    }

    /// Forgets the addresses that have no recent or queued queries.
    pub(super) fn prune(&mut self, now: Time) {
        self.accounts.retain(|_, account| account.paid_at > now.since_epoch() || !account.queue.is_empty());
        free_if_empty(&mut self.accounts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many queries the rate limit allows in ten seconds. Assumes that each response arrives within a millisecond.
    fn queries_in_ten_seconds(to: Endpoint, is_netbelt: bool) -> usize {
        let mut pace = QueryRate::default();
        let is_sent = |ms: &u64| {
            let is_sent = pace.try_charge(Time::after_epoch(Duration::from_millis(*ms)), to.source());
            if is_sent && is_netbelt {
                pace.refund(to);
            }
            is_sent
        };
        (0..10_000).filter(is_sent).count()
    }

    #[test]
    fn netbelt_nodes_are_queried_faster_than_other_nodes() {
        let [private, public] = [[10, 0, 0, 1], [203, 0, 113, 1]].map(|ip| Endpoint::new(ip.into(), 1));
        assert_eq!([private, public].map(|to| queries_in_ten_seconds(to, false)), [43, 43]);
        assert_eq!([private, public].map(|to| queries_in_ten_seconds(to, true)), [10_000, 336]);
    }

    #[test]
    fn all_netbelt_nodes_at_one_private_address_are_exempt() {
        let mut pace = QueryRate::default();
        let port = |port| Endpoint::new([10, 0, 0, 1].into(), port);
        pace.try_charge(Time::ZERO, port(1).source());
        pace.refund(port(1));
        pace.refund(port(2));
        assert_eq!([1, 2, 3].map(|number| pace.is_exempt(port(number))), [true, true, false]);
    }
}
