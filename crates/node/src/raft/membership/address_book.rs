//! The addresses of all members, and how they follow the configuration.

use std::collections::BTreeMap;

use netbelt_protocols::raft::{Configuration, Seat};
use netbelt_wire::node_id::NodeId;

use crate::identity::boot_history::Boot;
use crate::identity::random_id::MemberAddr;
use crate::net::links::LinkState;
use crate::net::member_addrs::{MemberAddrs, Start, StoredAddrs};

/// A member that reports another address than the log has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(crate) id: NodeId,
    /// The member's whole entry in the configuration.
    pub(crate) entry: String,
    pub(crate) to: String,
    /// The start that this node is connected to. `None` for this node itself.
    pub(crate) start: Option<Boot>,
    /// True if the logged address must not be dialled, or is known to be unused.
    pub(super) is_abandoned: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook {
    members: BTreeMap<NodeId, MemberAddrs<Boot>>,
    /// The address that each peer has dialled to reach this node.
    dialled: BTreeMap<NodeId, String>,
}

pub(super) fn logged(configuration: &Configuration, id: NodeId) -> Option<String> {
    configuration.members().get(&id).map(|member| MemberAddr::of(&member.addr).addr)
}

impl AddressBook {
    /// `start` has the settings that all members share.
    pub(crate) fn open(
        mut stored: BTreeMap<String, StoredAddrs>,
        given: &BTreeMap<NodeId, String>,
        first: &BTreeMap<String, String>,
        configuration: &Configuration,
        start: Start<'_>,
    ) -> Self {
        let ids: Vec<_> = stored.keys().filter_map(|name| name.parse().ok()).chain(given.keys().copied()).collect();
        let mut book = Self::default();
        for id in ids {
            let logged = logged(configuration, id);
            let given = given.get(&id).map(String::as_str);
            let first = first.get(id.as_str()).map(String::as_str);
            let start = Start { given, first, logged: logged.as_deref(), ..start };
            let open = || MemberAddrs::new(stored.remove(id.as_str()).unwrap_or_default(), start);
            book.members.entry(id).or_insert_with(open);
        }
        book
    }

    /// Returns the addresses that a joining node must not dial, because this cluster may be a clone.
    pub(super) fn replaced_by_move(&self) -> BTreeMap<String, Vec<String>> {
        self.members
            .iter()
            .filter_map(|(id, addrs)| Some((id.to_string(), addrs.replaced_by_move()?.to_vec())))
            .collect()
    }

    pub(super) fn stored(&self) -> BTreeMap<String, StoredAddrs> {
        self.members.iter().map(|(id, addrs)| (id.to_string(), addrs.stored().clone())).collect()
    }

    pub(crate) fn read<T>(&self, id: NodeId, read: impl FnOnce(&MemberAddrs<Boot>) -> T) -> T {
        read(self.members.get(&id).unwrap_or(&MemberAddrs::default()))
    }

    pub(crate) fn of(&mut self, id: NodeId) -> &mut MemberAddrs<Boot> {
        self.members.entry(id).or_default()
    }

    pub(crate) fn ordered(&self, id: NodeId, logged: Option<&str>) -> Vec<String> {
        self.read(id, |addrs| addrs.ordered(logged).into_iter().map(str::to_owned).collect())
    }

    /// Returns the peers that have called. The configuration may not have them yet.
    pub(super) fn callers(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|(_, addrs)| addrs.has_reported()).map(|(id, _)| *id)
    }

    pub(super) fn on_dialled(&mut self, by: NodeId, addr: &str) {
        self.dialled.insert(by, addr.to_owned());
    }

    pub(super) fn on_configuration(
        &mut self,
        old: &Configuration,
        new: &Configuration,
        links: &BTreeMap<NodeId, LinkState>,
    ) {
        for (id, member) in old.members() {
            let before = MemberAddr::of(&member.addr);
            match new.members().get(id).map(|member| MemberAddr::of(&member.addr)) {
                Some(after) if after == before => {}
                Some(after) if after.incarnation == before.incarnation => {
                    self.of(*id).on_logged(links.get(id).filter(|link| link.is_up).map(|link| link.addr.clone()));
                }
                Some(_) | None => {
                    self.members.entry(*id).and_modify(MemberAddrs::on_removed);
                    self.dialled.remove(id);
                }
            }
        }
    }

    /// Returns the members that may have moved, as far as the node `own` can judge that.
    pub(super) fn moves(
        &self,
        own: NodeId,
        configuration: &Configuration,
        links: &BTreeMap<NodeId, LinkState>,
    ) -> Vec<Move> {
        let find = |(id, entry): (NodeId, &String)| {
            let addrs = self.members.get(&id)?;
            let logged = MemberAddr::of(entry).addr;
            // `member update` gives a member a seat.
            let to = addrs.correction(&logged, Seat::of(entry).is_some())?;
            let start = if id == own {
                // A node cannot test its own addresses from the outside.
                let mut others = configuration.voters().filter(|voter| *voter != own);
                let is_agreed = others.all(|voter| self.dialled.contains_key(&voter))
                    && self.dialled.values().all(|addr| *addr == to);
                (is_agreed && !self.dialled.is_empty()).then_some(None)?
            } else {
                links.get(&id).filter(|link| link.is_up && link.addr != logged)?;
                Some(addrs.reached()?)
            };
            let is_abandoned = logged.is_empty() || addrs.is_replaced(&logged);
            Some(Move { id, entry: entry.clone(), to, start, is_abandoned })
        };
        configuration.members().iter().map(|(id, member)| (*id, &member.addr)).filter_map(find).collect()
    }
}
