//! Files that leave a backup because they have become ignored.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rustix::io::Errno;

use crate::folder::{FileSystem, IgnoreRules};
use crate::merge::RelPath;
use crate::sim::net::{Net, id, path};
use crate::sync::Notice;
use crate::sync::tests::{LONG, files};

/// Returns a source and its backup, each with these files.
fn backup_of(names: impl IntoIterator<Item = impl AsRef<str>>) -> Net {
    let mut net = Net::new(2);
    net.is_one_way = true;
    net.engine_mut(0).send_only();
    net.engine_mut(1).receive_backups();
    names.into_iter().for_each(|name| net.save(0, name.as_ref(), name.as_ref()));
    net.run(LONG);
    net
}

fn logged(net: &Net) -> String {
    Vec::from_iter(net.engine(1).history().tree().iter().map(|(path, _)| path.to_string())).join(" ")
}

fn reported(net: &Net) -> Vec<(usize, bool)> {
    let count =
        |notice: &Notice| if let Notice::Leaving { files, is_held } = *notice { Some((files, is_held)) } else { None };
    net.peers[0].told.iter().filter_map(count).collect()
}

#[test]
fn ignored_files_leave_the_backup_and_return_when_their_rule_ends() {
    let mut net = backup_of(["db", "db-wal", "gone.o", "out/d/a", "moved.o"]);
    let rules = "*-wal\n*.o\nout/\n";
    net.stop(0, true);
    net.save(0, ".syncignore", rules);
    net.remove(0, "gone.o");
    net.rename(0, "moved.o", "moved");
    net.start_and_sync(0, LONG);
    assert_eq!(net.tree(1), files(&[(".syncignore", rules), ("db", "db"), ("moved", "moved.o")]));
    assert_eq!((logged(&net).as_str(), reported(&net)), (".syncignore db moved", vec![(4, false)]));
    assert!(net.engine(0).is_in_step(id(1)) && (0..2).all(|peer| net.engine(peer).is_at_rest()));
    net.remove(0, ".syncignore");
    net.run(2 * LONG);
    assert_eq!(net.agreed().len(), 6);
}

#[test]
fn backup_keeps_its_own_ignored_files() {
    let mut net = backup_of(["a", "b.o", "c.o", "d.o"]);
    let disk = net.peers[1].disk.editor();
    disk.write_at(&disk.create(&RelPath::private("ignore")).unwrap(), b"*.o", 0).unwrap();
    net.engine_mut(1).touch_rules();
    net.run(LONG);
    net.save(1, "b.o", "edited");
    net.save(1, "own.o", "own");
    net.remove(1, "c.o");
    net.save(0, ".syncignore", "*.o");
    net.run(LONG);
    assert_eq!(net.tree(1), files(&[(".syncignore", "*.o"), ("a", "a"), ("b.o", "edited"), ("own.o", "own")]));
    assert!(net.engine(0).is_in_step(id(1)));
}

#[test]
fn file_takes_the_place_of_a_directory_that_has_left() {
    let mut net = backup_of(["out/a"]);
    net.stop(0, true);
    net.save(0, ".syncignore", "out/");
    net.remove(0, "out");
    net.save(0, "out", "file");
    net.start_and_sync(0, LONG);
    assert_eq!(net.agreed(), files(&[(".syncignore", "out/"), ("out", "file")]));
}

#[test]
fn most_files_leave_only_after_a_confirmation() {
    let mut net = backup_of((0..20).map(|number| format!("{}/{number}", if number < 11 { "d" } else { "e" })));
    let mut held_with = |rules| {
        net.save(0, ".syncignore", rules);
        net.run(2 * LONG);
        (net.engine(0).doubtful_deletes(), net.tree(1).len())
    };
    assert_eq!(["d", "", "d\ne"].map(&mut held_with), [(Some(11), 23), (None, 23), (Some(20), 23)]);
    for (confirmed, paths) in [(19, 23), (20, 1)] {
        net.engine_mut(0).allow_held(confirmed);
        net.run(LONG);
        assert_eq!(net.tree(1).len(), paths);
    }
    assert_eq!(reported(&net).last(), Some(&(20, false)));
}

#[test]
fn unreadable_directory_and_unknown_rules_keep_their_paths() {
    let mut net = backup_of(["a.o", "closed/a.o", "unknown/a.o"]);
    net.stop(0, true);
    net.save(0, ".syncignore", "*.o");
    net.save(0, "unknown/.syncignore", "\0\0not text");
    net.peers[0].disk.set_error(path("closed"), Some(Errno::ACCESS));
    net.start_and_sync(0, LONG);
    assert_eq!(logged(&net), ".syncignore closed closed/a.o unknown unknown/.syncignore unknown/a.o");
    assert!(!net.engine(0).is_in_step(id(1)));
}

/// `NETBELT_SEEDS` sets the number of generated histories.
#[test]
#[ignore = "slow"]
fn backup_has_exactly_the_paths_that_no_rule_ignores() {
    const NAMES: [&str; 7] = ["a", "a.o", "d", "d/a", "d/a.o", "d/e/a", "e/b.o"];
    const RULES: [&str; 8] = ["", "", "*.o", "d/", "e", "a", "*.o\n!d/a.o", "/d/*"];
    for seed in 0..std::env::var("NETBELT_SEEDS").map_or(30, |text| text.parse().unwrap()) {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |end: usize| rng.next_u32() as usize % end;
        let mut net = backup_of(["a.o", "d/a", "d/e/a"]);
        for round in 0..4 {
            for step in 0..8 {
                let [name, other] = [(); 2].map(|()| path(NAMES[below(NAMES.len())]));
                // An action fails if a file is in the place of a directory.
                match below(8) {
                    0 | 1 => net.save(0, ".syncignore", RULES[below(RULES.len())]),
                    2 | 3 => drop(net.save_bytes(0, &name, format!("{round} {step}").as_bytes())),
                    4 => drop(net.remove_all(0, &name)),
                    5 => drop(net.rename_over(0, &name, &other)),
                    6 => net.stop(below(2), below(2) == 0),
                    _ => net.run(Duration::from_millis([1, 300, 2000, 12_000][below(4)])),
                }
            }
            net.start(0);
            net.start_and_sync(1, 4 * LONG);
            let (rules, _) = IgnoreRules::read(&net.peers[0].disk.editor()).unwrap();
            let is_directory = |name: &str| net.peers[0].disk.editor().names(&path(name)).is_ok();
            let mut expected = net.tree(0);
            expected.retain(|name, _| !rules.is_ignored(&path(name), is_directory(name)));
            let names = expected.keys().map(|name| path(name)).collect::<std::collections::BTreeSet<_>>();
            let names = Vec::from_iter(names.iter().map(RelPath::to_string)).join(" ");
            assert_eq!((net.tree(1), logged(&net)), (expected, names), "seed {seed}, round {round}: {:?}", net.state());
            assert!(net.engine(0).is_in_step(id(1)), "seed {seed}, round {round}: {:?}", net.state());
        }
    }
}
