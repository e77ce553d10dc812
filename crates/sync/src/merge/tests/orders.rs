//! Checks exhaustively that the tree does not depend on the order of events. The test covers all short sequences of edits by three peers on
//! two paths. Each peer may know any subset of the earlier edits. A peer may even lack its own last edit, as after a restore from a backup.

use std::collections::BTreeMap;

use super::super::*;
use super::{DIRECTORY, author, file, is_long, path, view};

/// Returns the number of edits in each tested sequence. Five edits take a minute in an optimised build, so only long runs use five.
fn edits() -> usize {
    if is_long() { 5 } else { 4 }
}

/// Edit number `i` writes `CONTENTS[i]` at time `TIMES[i]`. On purpose, some contents repeat and the times are not in ascending order.
const CONTENTS: [u8; 5] = [1, 2, 3, 2, 1];
const TIMES: [i64; 5] = [30, 10, 40, 20, 30];

#[derive(Clone, Copy, Debug)]
enum Action {
    Write(usize),
    Delete(usize),
    Swap,
}

/// The state of the search. `histories` holds one history for each subset of the edits. The key is the subset as a bit mask, in which bit 0
/// is the first edit.
struct Scope {
    paths: [RelPath; 2],
    batches: Vec<(Batch, u32)>,
    histories: BTreeMap<u32, History>,
    explored_count: u64,
}

impl Scope {
    /// Tries every possible next edit, recursively.
    fn explore(&mut self) {
        let nth = self.batches.len();
        if nth == edits() {
            self.explored_count += 1;
            return;
        }
        let actions = [Action::Write(0), Action::Write(1), Action::Delete(0), Action::Delete(1), Action::Swap];
        for known in self.histories.keys().copied().collect::<Vec<_>>() {
            for action in actions {
                let history = &self.histories[&known];
                let Some(changes) = self.changes(history.tree(), action, file(CONTENTS[nth], TIMES[nth])) else {
                    continue;
                };
                let author = author(1 + nth as u8 % 3);
                let batch = Batch::unsealed(author, history.tip(author), WallTime(TIMES[nth]), changes);
                self.batches.push((batch, known));
                self.add_last();
                self.explore();
                self.histories.retain(|known, _| known >> nth == 0);
                self.batches.pop();
            }
        }
    }

    /// Returns the changes for a user action on a disk that matches `tree`, or `None` if the action is impossible.
    fn changes(&self, tree: &Tree, action: Action, file: Entry) -> Option<Vec<Change>> {
        let change = |path: &RelPath, entry| Change::new(path.clone(), entry, tree.heads(path));
        let delete = |path: &RelPath| {
            let paths = tree.below(path).map(|(path, _)| path).chain([path]);
            paths.map(|path| change(path, None)).collect::<Vec<_>>()
        };
        let entry = |path: &RelPath| tree.at(path).map(|node| &node.entry);
        match action {
            Action::Write(at) => {
                let path = &self.paths[at];
                let mut changes = delete(path);
                changes.pop();
                let parent =
                    path.parent().filter(|parent| !parent.is_root() && !entry(parent).is_some_and(Entry::is_directory));
                changes.extend(parent.map(|parent| change(&parent, Some(DIRECTORY))));
                changes.push(change(path, Some(file)));
                Some(changes)
            }
            Action::Delete(at) => entry(&self.paths[at]).map(|_| delete(&self.paths[at])),
            Action::Swap => {
                let [a, b] = &self.paths;
                let (at_a, at_b) = entry(a).zip(entry(b)).filter(|(a, b)| !a.is_directory() && !b.is_directory())?;
                Some(vec![change(a, Some(at_b.clone())), change(b, Some(at_a.clone()))])
            }
        }
    }

    /// Adds the newest edit to each subset of the earlier edits that contains its dependencies. For each new subset, checks that the merged
    /// tree is the same whichever edit is applied last. Smaller subsets have passed the same check, so by induction this covers all orders.
    fn add_last(&mut self) {
        let last = self.batches.len() - 1;
        let (batch, needs) = self.batches[last].clone();
        let before: Vec<_> = self.histories.keys().copied().filter(|known| known & needs == needs).collect();
        for known in before {
            let all = known | 1 << last;
            let mut history = self.histories[&known].clone();
            history.add(batch.clone()).unwrap();
            let is_needed =
                |edit: usize| (0..=last).any(|other| all >> other & 1 == 1 && self.batches[other].1 >> edit & 1 == 1);
            for edit in (0..last).filter(|edit| known >> edit & 1 == 1 && !is_needed(*edit)) {
                let mut other = self.histories[&(all & !(1 << edit))].clone();
                other.add(self.batches[edit].0.clone()).unwrap();
                let [ours, others] = [&history, &other].map(|history| view(history.tree(), &self.paths));
                assert_eq!(ours, others, "{edit} after {last}: {:#?}", self.batches);
            }
            self.histories.insert(all, history);
        }
    }
}

#[test]
#[ignore = "slow"]
fn merge_result_does_not_depend_on_event_order() {
    for paths in [["a", "b"], ["a", "a/b"]] {
        let histories = BTreeMap::from([(0, History::new())]);
        let mut scope = Scope { paths: paths.map(path), batches: Vec::new(), histories, explored_count: 0 };
        scope.explore();
        assert!(
            scope.explored_count > if edits() == 5 { 45_000 } else { 1500 },
            "{} histories of {paths:?}",
            scope.explored_count
        );
    }
}
