//! Rate limits for responses and pings. Without them, an attacker could forge source addresses and make this node flood a third party.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::time::Time;

use super::config::Limits;
use super::endpoint::{Endpoint, Source};

/// Size of the largest response, which fills a datagram.
const MAX_RESPONSE_BYTES: u64 = 1_472;
/// In each second, at most this many source addresses get their own rate limit. All further addresses share one limit.
const MAX_SOURCES: usize = 16_384;

/// Limits the response bytes that this node sends per second. Local addresses are exempt, because responses to them cannot flood a third
/// party.
///
/// A limit relative to the query size would not work, because a valid `get` of 88 bytes can need a response of 1,439 bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct Budget {
    second: u64,
    bytes: u64,
    by_source: BTreeMap<Source, u64>,
    others: u64,
}

impl Budget {
    /// Returns true if the limits allow a response of this size to this address. If so, counts the response as sent.
    pub(super) fn allows(&mut self, now: Time, to: Endpoint, bytes: usize, limits: &Limits) -> bool {
        if to.is_local() {
            return true;
        }
        let second = now.since_epoch().as_secs();
        let bytes = bytes as u64;
        if second != self.second {
            *self = Self { second, ..Self::default() };
        }
        let is_known = self.by_source.len() < MAX_SOURCES || self.by_source.contains_key(&to.source());
        let of_source = if is_known { self.by_source.entry(to.source()).or_default() } else { &mut self.others };
        let fits = *of_source + bytes <= MAX_RESPONSE_BYTES * u64::from(limits.replies_per_source)
            && self.bytes + bytes <= limits.reply_bytes;
        if fits {
            *of_source += bytes;
            self.bytes += bytes;
        }
        fits
    }
}

/// Limits pings to unverified addresses, which may belong to hosts outside the DHT. Each address has at most one ping in flight. Public
/// addresses also have two limits per minute: one for each host, and one for all hosts together.
#[derive(Clone, Debug, Default)]
pub(super) struct Newcomers {
    in_flight: BTreeSet<Endpoint>,
    minute: u64,
    count: u32,
    by_source: BTreeMap<Source, u32>,
}

impl Newcomers {
    const MAX_PER_MINUTE: u32 = 600;
    const MAX_PER_SOURCE: u32 = 10;
    const MAX_IN_FLIGHT: usize = 4096;

    /// Returns true if this address may be pinged now. If so, the ping counts as in flight until [`Newcomers::on_end`] is called.
    pub(super) fn allows(&mut self, now: Time, at: Endpoint) -> bool {
        if self.in_flight.len() >= Self::MAX_IN_FLIGHT || self.in_flight.contains(&at) {
            return false;
        }
        if !at.is_local() {
            let minute = now.since_epoch().as_secs() / 60;
            if minute != self.minute {
                self.minute = minute;
                self.count = 0;
                self.by_source.clear();
            }
            // Check the total limit first, so that a flood of forged addresses cannot grow the `by_source` map without bound.
            if self.count >= Self::MAX_PER_MINUTE {
                return false;
            }
            let of_source = self.by_source.entry(at.source()).or_default();
            if *of_source >= Self::MAX_PER_SOURCE {
                return false;
            }
            self.count += 1;
            *of_source += 1;
        }
        self.in_flight.insert(at)
    }

    /// Records that the ping to `at` got a response or timed out.
    pub(super) fn on_end(&mut self, at: Endpoint) {
        self.in_flight.remove(&at);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn ping_limiter_uses_bounded_memory_under_flood() {
        let mut newcomers = Newcomers::default();
        for number in 0..5000 {
            newcomers.allows(Time::ZERO, Endpoint::new(Ipv4Addr::from(0x2000_0001 + (number << 8)).into(), 6881));
        }
        assert_eq!(newcomers.by_source.len(), Newcomers::MAX_PER_MINUTE as usize);
    }
}
