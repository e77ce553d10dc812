//! Determines this node's public address (BEP 42). Other nodes report the address that they see, and the majority wins.

use std::collections::VecDeque;
use std::net::IpAddr;

use super::endpoint::Endpoint;

/// Other nodes report the public address that they see for this node. Only this number of the most recent reports count.
const MAX_VOTERS: usize = 16;
/// A public address is adopted only if at least this number of reports name it, and these reports are a majority.
const MIN_VOTES: usize = 5;

#[derive(Clone, Debug, Default)]
pub(super) struct Votes {
    /// The latest vote from each subnet: the voter's subnet, and the public address that the voter reported for this node.
    latest: VecDeque<(IpAddr, IpAddr)>,
    elected: Option<IpAddr>,
}

impl Votes {
    /// Records a report from `voter` that this node's public address is `seen`. Returns that address if it has just won the majority.
    pub(super) fn vote(&mut self, voter: Endpoint, seen: Endpoint) -> Option<IpAddr> {
        if voter.is_local() || seen.is_local() {
            return None; // local addresses reveal nothing about the public address
        }
        let voter = voter.subnet();
        let seen = seen.ip();
        self.latest.retain(|(other, _)| *other != voter);
        if self.latest.len() == MAX_VOTERS {
            self.latest.pop_front();
        }
        self.latest.push_back((voter, seen));
        let votes = self.latest.iter().filter(|(_, other)| *other == seen).count();
        let is_elected = votes >= MIN_VOTES && 2 * votes > self.latest.len();
        (is_elected && self.elected.replace(seen) != Some(seen)).then_some(seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_adopts_public_address_only_if_most_subnets_agree() {
        let at = |a: u8, b: u8| Endpoint::new(IpAddr::from([203, a, 113, b]), 1);
        let mut votes = Votes::default();
        for again in 0..20 {
            assert_eq!(votes.vote(at(1, again), at(9, 9)), None, "one network has one vote");
        }
        for voter in 2..5 {
            assert_eq!(votes.vote(at(voter, 1), at(0, 1)), None);
        }
        assert_eq!(votes.vote(at(5, 1), at(0, 1)), None);
        assert_eq!(votes.vote(at(6, 1), at(0, 1)), Some(at(0, 1).ip()));
        assert_eq!(votes.vote(at(7, 1), at(0, 1)), None, "it is known");
        assert_eq!(votes.vote(Endpoint::new([10, 0, 0, 1].into(), 1), at(3, 3)), None);
    }
}
