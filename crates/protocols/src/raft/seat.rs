//! A member that is added before its name is known, as etcd's `MemberAdd` does it.
//!
//! A learner with a made-up name reserves a seat, and the node that joins takes its place in one change. Neither step changes the voters.
//!
//! The seat is a part of the member's address, `HOST:PORT#id=ID[;vacant][;held][#INCARNATION]`, so the log stores and replicates it.

const MARK: &str = "#id=";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    /// The member's id in etcd's API.
    pub id: u64,
    /// True until a node has joined.
    pub is_vacant: bool,
    /// True while the member must stay a learner.
    pub is_held: bool,
}

impl Seat {
    pub fn of(addr: &str) -> Option<Self> {
        let words = addr.split_once(MARK)?.1.split('#').next()?;
        let has = |flag| words.split(';').any(|word| word == flag);
        let id = u64::from_str_radix(words.split(';').next()?, 16).ok()?;
        Some(Self { id, is_vacant: has("vacant"), is_held: has("held") })
    }

    /// Returns the seat in `addr` if no node has taken it.
    pub fn vacant(addr: &str) -> Option<Self> {
        Self::of(addr).filter(|seat| seat.is_vacant)
    }

    /// Returns the part of `addr` before its seat.
    pub fn strip(addr: &str) -> &str {
        addr.split_once(MARK).map_or(addr, |(before, _)| before)
    }

    /// Returns `addr`, which has no seat, with this one.
    pub fn attach(self, addr: &str) -> String {
        let (before, after) = addr.split_at(addr.find('#').unwrap_or(addr.len()));
        let vacant = if self.is_vacant { ";vacant" } else { "" };
        let held = if self.is_held { ";held" } else { "" };
        format!("{before}{MARK}{:x}{vacant}{held}{after}", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_is_stable() {
        let seat = Seat { id: 255, is_vacant: true, is_held: true };
        assert_eq!(seat.attach("a:1#5e"), "a:1#id=ff;vacant;held#5e");
        assert_eq!(Seat::of("a:1#id=ff;vacant;held#5e"), Some(seat));
        assert_eq!(["", "a:1#5e", "a:1#id=", "#id=x;held"].map(Seat::of), [None; 4]);
    }
}
