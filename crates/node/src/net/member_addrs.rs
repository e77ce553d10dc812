//! Orders the addresses of one member of a Raft cluster. `docs/design/members.md` gives the reasons.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// What a node remembers about the addresses of a member across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredAddrs {
    /// The operator's address at the latest start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) given: Option<String>,
    /// The addresses that the directory had when `given` was first given. In a clone, they lead to the original.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    replaced: Vec<String>,
    /// True after a start with `--moved`. The two fields above then outlast the option.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    moved: bool,
    /// The address that the member has reported for itself most recently.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reported: Option<String>,
    /// The address that the member reported while it answered at `given`. Dialling it would bypass a tunnel.
    #[serde(skip_serializing_if = "Option::is_none")]
    behind: Option<String>,
}

impl StoredAddrs {
    /// Returns true if the operator has replaced the member's address since `before`.
    pub(crate) fn is_redirected(&self, before: Option<&Self>) -> bool {
        !self.replaced.is_empty() && before.is_none_or(|before| before.given != self.given)
    }
}

/// The sources of a member's address at a start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Start<'a> {
    pub(crate) given: Option<&'a str>,
    /// True if `given` is only a last resort, like etcd's `--initial-cluster`.
    pub(crate) is_hint: bool,
    pub(crate) moved: bool,
    /// True if this node has kept its own address.
    pub(crate) is_at_same_addr: bool,
    /// The address at the founding of the cluster.
    pub(crate) first: Option<&'a str>,
    pub(crate) logged: Option<&'a str>,
}

/// The addresses of a member, except the one in the log. `S` identifies a start of the member.
#[derive(Clone, Debug)]
pub(crate) struct MemberAddrs<S> {
    stored: StoredAddrs,
    preferred: Option<String>,
    hint: Option<String>,
    /// The start that has sent `stored.reported`.
    reporter: Option<S>,
    /// False if the report may be older than the log's address.
    has_reported: bool,
    /// True if the report has changed more recently than the log's address.
    has_moved: bool,
    /// The address of the link, if that is not the first in the order.
    found: Option<String>,
    /// The address and the start of the latest accepted dial.
    reached: Option<(String, S)>,
}

impl<S> Default for MemberAddrs<S> {
    fn default() -> Self {
        let stored = StoredAddrs::default();
        Self {
            stored,
            preferred: None,
            hint: None,
            reporter: None,
            has_reported: false,
            has_moved: false,
            found: None,
            reached: None,
        }
    }
}

impl<S: Copy + Eq> MemberAddrs<S> {
    pub(crate) fn new(mut stored: StoredAddrs, start: Start<'_>) -> Self {
        let Start { given, is_hint, moved, is_at_same_addr, first, logged } = start;
        let owned = given.map(str::to_owned);
        let (preferred, hint) = if is_hint { (None, owned.clone()) } else { (owned.clone(), None) };
        let is_new = preferred.is_some() && given != stored.given.as_deref().or(first);
        if is_new || (moved && !is_at_same_addr && given.is_some()) {
            let mut earlier = if logged.is_some() { vec![first, logged] } else { Vec::new() };
            earlier.dedup();
            let replaced = earlier.into_iter().filter(|addr| *addr != given).flatten().map(str::to_owned).collect();
            stored = StoredAddrs { given: owned, replaced, moved: moved || stored.moved, ..StoredAddrs::default() };
        } else if preferred.is_some() {
            stored.given = owned;
        } else if !stored.moved {
            stored = StoredAddrs { reported: stored.reported, ..StoredAddrs::default() };
        }
        Self { stored, preferred, hint, ..Self::default() }
    }

    /// Returns the addresses at which the member may be dialled, the best first.
    pub(crate) fn ordered<'a>(&'a self, logged: Option<&'a str>) -> Vec<&'a str> {
        let StoredAddrs { given, reported, behind, .. } = &self.stored;
        let reported = reported.as_deref();
        if let Some(tunnel) = self.preferred()
            && behind.is_some()
            && behind.as_deref() == reported
        {
            return vec![tunnel];
        }
        let sources = [
            self.preferred.as_deref(),
            if self.has_reported() { reported } else { None },
            logged.filter(|logged| !self.is_replaced(logged)),
            given.as_deref(),
            reported,
            self.hint.as_deref(),
        ];
        let mut addrs = Vec::new();
        for addr in sources.into_iter().flatten() {
            if !addr.is_empty() && !addrs.contains(&addr) {
                addrs.push(addr);
            }
        }
        addrs
    }

    pub(crate) fn for_link<'a>(&'a self, logged: Option<&'a str>) -> Option<&'a str> {
        self.found.as_deref().or_else(|| self.ordered(logged).first().copied())
    }

    /// Returns the addresses at which the process `start` of the member may run. The member's own report comes first, and the
    /// operator's address last, because that may be stale.
    pub(crate) fn of_start<'a>(&'a self, start: S, logged: Option<&'a str>) -> Vec<&'a str> {
        match &self.reached {
            Some((addr, reached)) if *reached == start => vec![addr],
            Some(_) | None => {
                let mut addrs = self.ordered(logged);
                addrs.sort_by_key(|addr| {
                    (Some(*addr) != self.stored.reported.as_deref(), Some(*addr) == self.preferred())
                });
                addrs
            }
        }
    }

    pub(crate) const fn stored(&self) -> &StoredAddrs {
        &self.stored
    }

    pub(crate) fn preferred(&self) -> Option<&str> {
        self.preferred.as_deref()
    }

    pub(crate) fn reached(&self) -> Option<S> {
        self.reached.as_ref().map(|(_, start)| *start)
    }

    pub(crate) const fn has_reported(&self) -> bool {
        self.has_reported
    }

    pub(crate) fn is_replaced(&self, logged: &str) -> bool {
        self.stored.replaced.iter().any(|replaced| replaced == logged)
    }

    pub(crate) fn replaced_by_move(&self) -> Option<&[String]> {
        Some(&self.stored.replaced[..]).filter(|replaced| self.stored.moved && !replaced.is_empty())
    }

    pub(crate) fn avoid(&mut self, replaced: Vec<String>) {
        self.stored.replaced = replaced;
        self.stored.moved = true;
    }

    /// Returns the address that the log should get if `logged` fails. `may_be_ahead` means that the operator may have set `logged` for a
    /// move that has yet to happen.
    pub(crate) fn correction(&self, logged: &str, may_be_ahead: bool) -> Option<String> {
        let is_news = !may_be_ahead || self.has_moved || self.is_replaced(logged);
        let reported = self.stored.reported.as_deref().filter(|reported| is_news && *reported != logged)?;
        // The host of a replaced address may be the original's.
        let old = if self.is_replaced(logged) { self.stored.given.as_deref().unwrap_or(reported) } else { logged };
        let wanted = match (old.rsplit_once(':'), reported.parse::<SocketAddr>()) {
            (Some((host, _)), Ok(reported)) if old.parse::<SocketAddr>().is_err() => {
                format!("{host}:{}", reported.port())
            }
            _ => reported.to_owned(),
        };
        (wanted != logged && (is_loopback(old) || !is_loopback(&wanted))).then_some(wanted)
    }

    pub(crate) fn on_report(&mut self, addr: &str, start: S) {
        let before = self.stored.reported.replace(addr.to_owned());
        let has_changed = before.is_some_and(|before| before != addr);
        self.has_moved |= has_changed;
        // A member with a full disk keeps its start when it moves.
        self.reached.take_if(|_| has_changed && self.reporter == Some(start));
        if has_changed && self.reached() != Some(start) {
            self.found = None;
        }
        self.reporter = Some(start);
        self.has_reported = true;
        self.detect_tunnel();
    }

    pub(crate) fn on_reached(&mut self, addr: &str, start: S) {
        self.reached = Some((addr.to_owned(), start));
        self.detect_tunnel();
    }

    /// Compares the starts, because the link to a member that has moved can still be up.
    fn detect_tunnel(&mut self) {
        if let Some((addr, start)) = &self.reached
            && self.preferred() == Some(addr)
            && self.reporter == Some(*start)
        {
            self.stored.behind = self.stored.reported.clone().filter(|reported| reported != addr);
        }
    }

    pub(crate) fn on_found(&mut self, addr: String) {
        self.found = Some(addr);
    }

    /// Handles a change of the log's address. A `working` link stays, because etcd's operators update an address before they move the
    /// member, and the commit may need that member.
    pub(crate) fn on_logged(&mut self, working: Option<String>) {
        self.has_reported = false;
        self.has_moved = false;
        self.found = working;
    }

    /// Handles the removal of the member, whose name may return at any address.
    pub(crate) fn on_removed(&mut self) {
        self.on_logged(None);
        self.stored = StoredAddrs { given: self.preferred.clone(), ..StoredAddrs::default() };
        self.reached = None;
    }
}

fn is_loopback(addr: &str) -> bool {
    addr.starts_with("localhost:") || addr.parse().is_ok_and(|addr: SocketAddr| addr.ip().to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOUNDED: Start = Start {
        given: Some("old:1"),
        is_hint: false,
        moved: false,
        is_at_same_addr: false,
        first: Some("old:1"),
        logged: Some("old:1"),
    };

    fn start(before: &MemberAddrs<u8>, start: Start) -> MemberAddrs<u8> {
        MemberAddrs::new(serde_json::from_value(serde_json::json!(before.stored)).unwrap(), start)
    }

    #[test]
    fn stale_option_falls_back_to_log_and_report() {
        let mut addrs = start(&MemberAddrs::default(), Start { logged: Some("new:1"), ..FOUNDED });
        assert_eq!(addrs.ordered(Some("new:1")), ["old:1", "new:1"]);
        addrs.on_reached("old:1", 1);
        addrs.on_report("newer:1", 2);
        assert_eq!(addrs.ordered(Some("new:1")), ["old:1", "newer:1", "new:1"]);
        assert_eq!(start(&addrs, FOUNDED).ordered(Some("new:1")), ["old:1", "new:1", "newer:1"]);
    }

    #[test]
    fn tunnel_is_not_bypassed_until_option_is_removed() {
        let mut addrs = start(&MemberAddrs::default(), FOUNDED);
        addrs.on_report("direct:1", 1);
        addrs.on_reached("old:1", 1);
        assert_eq!(start(&addrs, FOUNDED).ordered(Some("alias:1")), ["old:1"]);
        assert_eq!(start(&addrs, Start { given: None, ..FOUNDED }).ordered(Some("old:1")), ["old:1", "direct:1"]);
    }

    #[test]
    fn move_without_a_new_start_is_no_tunnel() {
        let mut addrs = start(&MemberAddrs::default(), FOUNDED);
        addrs.on_report("old:1", 1);
        addrs.on_reached("old:1", 1);
        addrs.on_report("new:1", 1);
        assert_eq!(addrs.ordered(Some("old:1")), ["old:1", "new:1"]);
    }

    #[test]
    fn clone_never_dials_addresses_of_original() {
        for (is_hint, moved) in [(false, false), (false, true), (true, true)] {
            let mut original = start(&MemberAddrs::default(), Start { is_hint, ..FOUNDED });
            original.on_report("reported:1", 1);
            let own = Start { given: Some("clone:1"), is_hint, logged: Some("logged:1"), ..FOUNDED };
            let clone = start(&original, Start { moved, ..own });
            let mut starts = vec![start(&clone, own)];
            starts.extend(moved.then(|| start(&clone, Start { given: None, ..own })));
            for addrs in starts.iter().chain([&clone]) {
                assert_eq!([addrs.ordered(Some("logged:1")), addrs.ordered(Some("old:1"))], [["clone:1"]; 2]);
                assert!(addrs.ordered(Some("later:1")).contains(&"later:1"));
            }
        }
    }

    #[test]
    fn move_to_another_disk_keeps_the_addresses_behind_a_stale_option() {
        let moved = Start { moved: true, is_at_same_addr: true, logged: Some("new:1"), ..FOUNDED };
        assert_eq!(start(&MemberAddrs::default(), moved).ordered(Some("new:1")), ["old:1", "new:1"]);
    }

    #[test]
    fn successor_of_a_removed_member_may_use_a_replaced_address() {
        let mut addrs = start(&MemberAddrs::default(), Start { given: Some("new:1"), ..FOUNDED });
        addrs.on_removed();
        assert_eq!(addrs.ordered(Some("old:1")), ["new:1", "old:1"]);
    }

    #[test]
    fn correction_in_a_clone_takes_the_host_of_the_clone() {
        let mut addrs = start(&MemberAddrs::default(), Start { given: Some("clone:2"), moved: true, ..FOUNDED });
        addrs.on_report("10.0.0.2:2", 1);
        assert_eq!(addrs.correction("old:1", true).unwrap(), "clone:2");
    }

    #[test]
    fn hint_comes_last_and_hides_nothing() {
        let addrs = start(&MemberAddrs::default(), Start { given: Some("hint:1"), is_hint: true, ..FOUNDED });
        assert_eq!(addrs.ordered(Some("old:1")), ["old:1", "hint:1"]);
        assert_eq!(addrs.for_link(Some("")), Some("hint:1"));
    }

    #[test]
    fn correction_keeps_names_and_routable_addresses() {
        for (logged, reported, wanted) in [
            ("10.0.0.1:1", "10.0.0.2:1", Some("10.0.0.2:1")),
            ("10.0.0.1:1", "db:1", Some("db:1")),
            ("", "10.0.0.2:1", Some("10.0.0.2:1")),
            ("localhost:1", "127.0.0.1:2", Some("localhost:2")),
            ("db:1", "other:1", Some("other:1")),
            ("db:1", "10.0.0.2:1", None),
            ("10.0.0.1:1", "127.0.0.1:1", None),
            ("db:1", "localhost:1", None),
            ("", "[::1]:1", None),
        ] {
            let mut addrs = MemberAddrs::default();
            addrs.on_report(reported, 1);
            assert_eq!(addrs.correction(logged, false).as_deref(), wanted, "{logged} to {reported}");
        }
    }

    #[test]
    fn correction_does_not_undo_an_update_before_the_move() {
        let mut addrs = MemberAddrs::default();
        addrs.on_report("first:1", 1);
        addrs.on_report("old:1", 2);
        addrs.on_logged(None);
        addrs.on_report("old:1", 3);
        assert_eq!(addrs.correction("planned:1", true), None);
        addrs.on_report("actual:1", 4);
        assert_eq!(addrs.correction("planned:1", true).unwrap(), "actual:1");
    }
}
