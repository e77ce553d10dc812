//! The files of a backup's run.

use super::LONG;
use crate::engine::versions::run::Held;
use crate::engine::{RunState, read_log};
use crate::merge::{Entry, RelPath};
use crate::sim::net::{Net, path};

#[test]
fn run_has_no_held_version_that_its_log_records_as_deleted() {
    let names = ["deleted", "edited", "recreated", "restored"];
    let mut net = Net::with_files(2, &names.map(|name| (name, name)), LONG);
    let entry = |net: &Net, name| net.engine(0).history().tree().at(&path(name)).map(|node| node.entry.clone());
    let mut held = Held::from(names.map(|name| (path(name), entry(&net, name))));
    held.insert(path("new"), Some(Entry::Directory { mode: 0o700 }));
    for name in &["deleted", "recreated", "restored"] {
        net.remove(0, name);
    }
    net.run(LONG);
    net.save(0, "restored", "restored");
    net.run(LONG);
    for name in &["edited", "recreated", "restored", "new"] {
        net.save(0, name, "has not arrived");
    }
    net.run(LONG);
    let run = RunState { events: net.engine(0).history().count(), held };
    net.remove(0, "edited");
    net.run(LONG);
    let stored = run.files(&read_log(&net.peers[0].disk.editor(), false).unwrap(), &RelPath::root()).stored;
    assert_eq!(Vec::from_iter(stored.into_iter().map(|(path, _)| path)), ["edited", "restored"].map(path));
}
