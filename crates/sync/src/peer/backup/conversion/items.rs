//! Lists the items of a store of format 1, with their ages and with the runs that spare them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::backup::old_items::{Key, OldItem, OldItems, Role};
use crate::folder::store::{CHUNKS, FILES, MANIFESTS, contents_in, directories};
use crate::folder::{Disk, Stat, Store, content_of, is_absent};
use crate::merge::{ContentId, Entry, History, RelPath};
use crate::peer::backup::runs::Ledger;
use crate::peer::home::Home;

/// Returns all items of the store, without duplicates.
fn stored(disk: &Disk) -> io::Result<BTreeMap<Key, Stat>> {
    let mut items = BTreeMap::new();
    for kind in [CHUNKS, FILES, MANIFESTS] {
        for directory in directories(kind) {
            match contents_in(disk, &directory) {
                Err(error) if is_absent(&error) => {}
                found => items.extend(found?.into_iter().map(|(content, stat)| (Key { kind, content }, stat))),
            }
        }
    }
    Ok(items)
}

/// Lists the old versions. `present` has the contents of the plain copy, whose manifests the catalog keeps.
pub(super) fn list(home: &Home, disk: &Disk, present: &BTreeSet<ContentId>) -> io::Result<OldItems> {
    let mut items = stored(disk)?;
    items.retain(|key, _| !(key.kind == MANIFESTS && present.contains(&key.content)));
    if items.is_empty() {
        return Ok(OldItems::default());
    }
    // A damaged log makes the old runs unreadable, but must not stop the new ones.
    let mut roles = match (home.read_log(false), Ledger::read_old(home)) {
        (Ok(history), Ok(ledger)) => roles_of_versions(&history, &ledger),
        (Err(_), _) | (_, Err(_)) => BTreeMap::new(),
    };
    roles.retain(|content, _| !present.contains(content));
    add_parts(disk, &items, &mut roles)?;

    let item = |(key, stat): (Key, Stat)| {
        let role = roles.get(&key.content).copied().unwrap_or(Role::Plain);
        (key, OldItem { since: stat.ctime, bytes: stat.size, role })
    };
    Ok(OldItems { items: items.into_iter().map(item).collect() })
}

fn roles_of_versions(history: &History, ledger: &Ledger) -> BTreeMap<ContentId, Role> {
    let mut roles = BTreeMap::new();
    let mut assign = |entry: &Entry, role| roles.extend(entry.content().map(|content| (content, role)));
    let last_runs = ledger.spared_by_next();
    // A stronger role comes later, and replaces a weaker one.
    for (runs, role) in [(&ledger.spared_by_last, Role::Previous), (&last_runs, Role::Last)] {
        for run in runs {
            for (_, entry) in run.files(history, &RelPath::root()).stored {
                assign(&entry, role);
            }
        }
    }
    let stand_ins = last_runs.last().into_iter().flat_map(|run| run.held.values().flatten());
    // A run that was cut can have moved a file into the store on the way to its new path.
    let logged = history.tree().iter().map(|(_, node)| &node.entry);
    for entry in stand_ins.chain(logged) {
        assign(entry, Role::Current);
    }
    roles
}

/// Gives the role of each large version to its chunks, and to the stored files that hold one of these.
fn add_parts(disk: &Disk, items: &BTreeMap<Key, Stat>, roles: &mut BTreeMap<ContentId, Role>) -> io::Result<()> {
    let store = Store::default();
    let chunks_of = |content| {
        let chunks = store.manifest(disk, content)?.unwrap_or_default().chunks;
        io::Result::Ok(chunks.into_iter().map(|(chunk, _)| content_of(chunk)))
    };
    let mut parts = BTreeMap::new();
    for (content, role) in &*roles {
        for chunk in chunks_of(*content)? {
            raise(&mut parts, chunk, *role);
        }
    }
    if parts.is_empty() {
        return Ok(());
    }
    for file in items.keys().filter(|key| key.kind == FILES) {
        if let Some(role) = chunks_of(file.content)?.filter_map(|chunk| parts.get(&chunk)).max() {
            raise(roles, file.content, *role);
        }
    }
    for (chunk, role) in parts {
        raise(roles, chunk, role);
    }
    Ok(())
}

fn raise(roles: &mut BTreeMap<ContentId, Role>, content: ContentId, role: Role) {
    let known = roles.entry(content).or_insert(role);
    *known = role.max(*known);
}
