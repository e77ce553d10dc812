//! A property test in which users make random changes, while events arrive late, incompletely and through any peer.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::super::*;
use super::peer::{Peer, converge};
use super::{DIRECTORY, author, is_long, path, view};

/// The test uses few paths, so that conflicts are frequent.
const PATHS: [&str; 8] = ["a", "a/x", "a/x/y", "a/b", "b", "b/x", "b/b", "c.txt"];

#[derive(Clone, Copy, Debug)]
enum Action {
    /// Writes a file, and creates its parent directories.
    Write { path: usize, content: u8 },
    /// Creates a directory and its parent directories.
    MakeDirectory { path: usize },
    /// Removes the `nth` entry on the disk recursively. An index is used instead of a name, so that conflict copies can be chosen too.
    Remove { nth: usize },
    /// Edits the `nth` entry on the disk.
    Edit { nth: usize, content: u8 },
    /// Renames a file or directory.
    Rename { from: usize, to: usize },
    /// Swaps the names of two files.
    Swap { a: usize, b: usize },
    /// Receives at most `limit` batches from another peer.
    Receive { from: usize, limit: usize },
    /// Applies at most `limit` pending changes to the peer's disk.
    Install { limit: usize },
}

fn any_action() -> impl Strategy<Value = Action> {
    let path = || 0..PATHS.len();
    prop_oneof![
        4 => (path(), 1u8..6).prop_map(|(path, content)| Action::Write { path, content }),
        1 => path().prop_map(|path| Action::MakeDirectory { path }),
        2 => any::<usize>().prop_map(|nth| Action::Remove { nth }),
        2 => (any::<usize>(), 1u8..6).prop_map(|(nth, content)| Action::Edit { nth, content }),
        2 => (path(), path()).prop_map(|(from, to)| Action::Rename { from, to }),
        1 => (path(), path()).prop_map(|(a, b)| Action::Swap { a, b }),
        4 => (0usize..3, 1usize..9).prop_map(|(from, limit)| Action::Receive { from, limit }),
        3 => (0usize..12).prop_map(|limit| Action::Install { limit: if limit > 8 { usize::MAX } else { limit } }),
    ]
}

/// Returns a file entry. The `content` values 0 and 1 get content ids with the same prefix, and so do 2 and 3, and so on. The conflict
/// copies of two such files therefore have colliding names.
fn version(content: u8, time: i64) -> Entry {
    let mut id = [content; 32];
    id[..8].fill(content / 2);
    Entry::File { content: ContentId(id), size: 1, mode: 0o644, mtime: WallTime(time) }
}

/// The simulated peers. For each event, it also records the entry that the author's disk had at the event's path before the change.
struct World {
    peers: Vec<Peer>,
    previous_entries: BTreeMap<EventId, Option<Entry>>,
}

impl World {
    fn new(peers: u8) -> Self {
        Self { peers: (0..peers).map(|peer| Peer::new(author(peer + 1))).collect(), previous_entries: BTreeMap::new() }
    }

    fn publish(&mut self, peer_index: usize, time: i64, changes: Vec<(RelPath, Option<Entry>)>) {
        let peer = &mut self.peers[peer_index];
        let had = changes
            .iter()
            .map(|(path, _)| peer.disk.get(path).map(|on_disk| on_disk.entry.clone()))
            .collect::<Vec<_>>();
        if !changes.is_empty() {
            let batch = peer.publish(time, changes);
            self.previous_entries.extend(batch.events.iter().map(|event| event.id).zip(had));
        }
    }

    fn act(&mut self, peer_index: usize, time: i64, action: Action) {
        let disk = &self.peers[peer_index].disk;
        let is_directory = |path: &RelPath| disk.get(path).is_some_and(|on_disk| on_disk.entry.is_directory());
        // Returns the missing parent directories of a path, or `None` if a file blocks one of them.
        let parents = |path: &RelPath| {
            let parents =
                path.ancestors().filter(|parent| !parent.is_root() && !is_directory(parent)).collect::<Vec<_>>();
            let is_free = parents.iter().all(|parent| !disk.contains_key(parent));
            is_free.then(|| parents.into_iter().rev().map(|parent| (parent, Some(DIRECTORY))).collect::<Vec<_>>())
        };
        let nth = |nth: usize| disk.iter().nth(nth % disk.len().max(1));
        let changes = match action {
            Action::Write { path: at, content } => {
                let at = path(PATHS[at]);
                let parents = if is_directory(&at) { None } else { parents(&at) };
                parents.map(|parents| [parents, vec![(at, Some(version(content, time)))]].concat())
            }
            Action::MakeDirectory { path: at } => {
                let at = path(PATHS[at]);
                let parents = if disk.contains_key(&at) { None } else { parents(&at) };
                parents.map(|parents| [parents, vec![(at, Some(DIRECTORY))]].concat())
            }
            Action::Remove { nth: at } => nth(at).map(|(at, _)| {
                let below = disk.below(at).into_iter().rev().chain([at.clone()]);
                below.map(|path| (path, None)).collect()
            }),
            Action::Edit { nth: at, content } => nth(at)
                .filter(|(at, _)| !is_directory(at))
                .map(|(at, _)| vec![(at.clone(), Some(version(content, time)))]),
            Action::Rename { from, to } => {
                let from = path(PATHS[from]);
                let to = path(PATHS[to]);
                let is_possible = disk.contains_key(&from) && !disk.contains_key(&to) && !to.is_below(&from);
                let parents = if is_possible { parents(&to) } else { None };
                parents.map(|mut changes| {
                    for path in [from.clone()].into_iter().chain(disk.below(&from)) {
                        let rest = &path.as_bytes()[from.as_bytes().len()..];
                        let new = RelPath::new([to.as_bytes(), rest].concat()).unwrap();
                        changes.push((new, Some(disk[&path].entry.clone())));
                        changes.push((path, None));
                    }
                    changes
                })
            }
            Action::Swap { a, b } => {
                let a = path(PATHS[a]);
                let b = path(PATHS[b]);
                let is_possible = a != b && !is_directory(&a) && !is_directory(&b);
                let both = if is_possible { disk.get(&a).zip(disk.get(&b)) } else { None };
                both.map(|(at_a, at_b)| vec![(a, Some(at_b.entry.clone())), (b, Some(at_a.entry.clone()))])
            }
            Action::Receive { from, limit } => {
                let from = self.peers[from].clone();
                return self.peers[peer_index].receive_from(&from, limit);
            }
            Action::Install { limit } => return drop(self.peers[peer_index].install(limit)),
        };
        self.publish(peer_index, time, changes.unwrap_or_default());
    }
}

/// Checks that each file version appears in the tree exactly once, unless a user who had that version changed or deleted it.
fn check_versions_are_kept(world: &World) -> Result<(), TestCaseError> {
    let peer = &world.peers[0];
    let tree = peer.history.tree();
    let events = || peer.log.iter().flat_map(|batch| &batch.events);
    let mut shown = BTreeMap::<EventId, Vec<&RelPath>>::new();
    for (path, node) in tree.iter() {
        for head in tree.heads(path) {
            let head_entry = peer.history.get(&head).unwrap().change.entry;
            if head_entry.is_some_and(|entry| entry.is_alike(&node.entry)) {
                shown.entry(head).or_default().push(path);
            }
        }
    }
    for event in events() {
        let Some(entry) = event.change.entry.as_ref().filter(|entry| !entry.is_directory()) else { continue };
        let had = |by: &Event| world.previous_entries[&by.id].as_ref().is_some_and(|had| had.is_alike(entry));
        let is_replaced = events().any(|by| by.change.replaces.contains(&event.id) && had(by));
        // Identical changes share one conflict copy, so deleting that copy removes the file versions of all those changes.
        let is_same = |other: &Event| {
            let a = &event.change;
            let b = &other.change;
            a.path == b.path && a.replaces == b.replaces && b.entry.as_ref().is_some_and(|other| other.is_alike(entry))
        };
        let is_settled = events().filter(|other| is_same(other)).any(|other| {
            events().any(|by| by.change.path != other.change.path && by.change.replaces.contains(&other.id) && had(by))
        });
        let places = shown.get(&event.id).map_or(0, Vec::len);
        let is_well = places == usize::from(!is_replaced) || (is_settled && places == 0);
        prop_assert!(is_well, "{:?} is at {:?}", event, shown.get(&event.id));
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if is_long() { 100_000 } else { 300 }))]

    #[test]
    #[ignore = "slow"]
    fn peers_converge_without_data_loss_after_random_edits(
        actions in proptest::collection::vec((0usize..3, any_action()), 1..60),
        clocks: [i8; 3],
        mut order: u64,
    ) {
        let mut world = World::new(3);
        for (now, (peer_index, action)) in actions.into_iter().enumerate() {
            // The clocks of the peers can differ by more than the duration of the test.
            world.act(peer_index, now as i64 + i64::from(clocks[peer_index]), action);
        }
        converge(&mut world.peers);
        check_versions_are_kept(&world)?;

        let peer = &world.peers[0];
        let paths: Vec<_> = peer.log.iter().flat_map(|batch| &batch.events).map(|event| event.change.path.clone()).collect();
        let tree = peer.history.tree();
        for other in &world.peers {
            prop_assert_eq!(&other.first_error, &None);
            prop_assert_eq!(view(tree, &paths), view(other.history.tree(), &paths));
            let wanted = tree.iter().map(|(path, node)| (path.clone(), OnDisk { entry: node.entry.clone(), base: tree.heads(path) }));
            prop_assert_eq!(&wanted.collect::<BTreeMap<_, _>>(), &other.disk);
        }

        // Add the batches again in a random order. Retry each batch that arrives before its dependencies.
        let mut waiting = peer.log.clone();
        let mut history = History::new();
        while !waiting.is_empty() {
            order = order.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            let batch = waiting.swap_remove((order >> 33) as usize % waiting.len());
            match history.add(batch.clone()) {
                Ok(added) => prop_assert!(added.new > 0 && !added.forked),
                Err(NotAdded::Gap { .. }) => waiting.push(batch),
                Err(error) => prop_assert!(false, "{}", error),
            }
        }
        prop_assert_eq!(view(tree, &paths), view(history.tree(), &paths));
    }
}
