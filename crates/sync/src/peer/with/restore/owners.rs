//! Finds the ids for the stored users and groups on this machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netbelt_os::folder::is_root;
use rustix::process::{getegid, geteuid, getgroups};

use crate::folder::attributes::{Attributes, Id, NO_ID};
use crate::merge::RelPath;
use crate::peer::backup::attributes::List;
use crate::peer::error::Error;

/// What identifies a user or a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owners {
    Ids,
    Names,
}

/// Returns the owner of the source, with its name. If root owns the top, as that of a disk, it is the only other owner.
fn owner_of_source(list: &List) -> Option<&(Id, String)> {
    let mut users: BTreeSet<_> = list.table().iter().map(|attributes| attributes.user).collect();
    users.remove(&0);
    let top = list.get(&RelPath::root()).map(|top| top.user).filter(|user| *user != 0);
    let user = if users.len() == 1 { users.first().copied() } else { top }?;
    list.names.iter().find(|(id, _)| *id == Id::User(user))
}

/// Returns the primary group of this process, unless other users may be in it.
fn private_group() -> Option<u32> {
    let name = Id::User(geteuid().as_raw()).name()?;
    let group = nix::unistd::Group::from_gid(getegid().as_raw().into()).ok()??;
    (group.name == name && group.mem.iter().all(|member| *member == name)).then_some(group.gid.into())
}

/// Takes the owner of the source for the caller under an earlier login. Returns the ids for that user and its private group.
fn earlier_login(list: &List, own_groups: &BTreeSet<Id>) -> BTreeMap<Id, u32> {
    let Some((owner, name)) = owner_of_source(list) else { return BTreeMap::new() };
    let caller = geteuid().as_raw();
    // The account is unchanged, and another user's.
    if owner.named(name) == Some(*owner) && owner.number() != caller {
        return BTreeMap::new();
    }
    let mut ids = BTreeMap::from([(*owner, caller)]);
    if let Some((group, _)) = list.names.iter().find(|(id, other)| matches!(id, Id::Group(_)) && other == name) {
        let namesake = group.named(name).filter(|here| own_groups.contains(here));
        ids.insert(*group, namesake.map(Id::number).or_else(private_group).unwrap_or(NO_ID));
    }
    ids
}

/// Returns the table of `list` with the ids of this machine.
pub(super) fn translate(list: &List, choice: Option<Owners>) -> Result<Vec<Arc<Attributes>>, Error> {
    let in_acls: BTreeSet<_> = list.table().iter().flat_map(Attributes::ids_in_acls).collect();
    let groups = getgroups().unwrap_or_default().into_iter().chain([getegid()]).map(|group| Id::Group(group.as_raw()));
    let own_groups: BTreeSet<_> = groups.collect();
    let mut ids = if is_root() || choice.is_some() { BTreeMap::new() } else { earlier_login(list, &own_groups) };
    for (id, name) in &list.names {
        if choice == Some(Owners::Ids) || ids.contains_key(id) {
            continue;
        }
        let kind = if matches!(id, Id::User(_)) { "user" } else { "group" };
        let number = id.number();
        let (here, conflict) = match (id.named(name), id.name()) {
            (Some(here), _) if here != *id => {
                (Some(here), format!("the {kind} {name} had the id {number}, and has {} here", here.number()))
            }
            (None, Some(other)) => {
                (None, format!("the {kind} {name} had the id {number}, which belongs to {other} here"))
            }
            (Some(_), _) | (None, None) => continue,
        };
        // Other users than root give no file away, and set only their own groups. A group that merely has the old id is never set.
        let matters = is_root() || in_acls.contains(id) || here.is_some_and(|here| own_groups.contains(&here));
        if matters && choice.is_none() {
            return Err(Error::OtherIds(conflict));
        }
        ids.insert(*id, here.map_or(NO_ID, Id::number));
    }
    let translate = |id: Id| ids.get(&id).copied().unwrap_or(id.number());
    Ok(list.table().iter().map(|attributes| Arc::new(attributes.with_ids(translate))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::attributes::Blob;

    /// Returns the id that an ACL's user gets here, if it had `id` and `name` on the source.
    fn translated(id: u32, name: &str, choice: Option<Owners>) -> Result<u32, String> {
        let acl = [&[2, 0, 0, 0, 2, 0, 4, 0][..], &id.to_le_bytes()].concat();
        let extended = [(Blob(b"system.posix_acl_access".into()), Blob(acl))].into();
        let names = [(Id::User(id), name)];
        let table = [Attributes { extended, ..Attributes::default() }];
        let list =
            serde_json::from_value(serde_json::json!({ "names": names, "table": table, "from": [], "links": [] }));
        let table = translate(&list.unwrap(), choice).map_err(|error| error.to_string())?;
        Ok(table[0].ids_in_acls().first().unwrap().number())
    }

    #[test]
    fn name_or_id_with_another_meaning_needs_a_choice() {
        let all = |id, name| [None, Some(Owners::Names), Some(Owners::Ids)].map(|choice| translated(id, name, choice));
        assert_eq!(all(0, "root"), [Ok(0), Ok(0), Ok(0)]);
        assert_eq!(all(4_242_424, "no such user"), [const { Ok(4_242_424) }; 3]);
        assert_eq!(all(70, "root"), [Err("the user root had the id 70, and has 0 here".into()), Ok(0), Ok(70)]);
        let taken = "the user no such user had the id 0, which belongs to root here";
        assert_eq!(all(0, "no such user"), [Err(taken.into()), Ok(NO_ID), Ok(0)]);
    }
}
