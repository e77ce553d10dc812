//! Tests with file systems that are case-insensitive or normalise file names.

use netbelt_sim::trace::Keep;

use super::replaced::large;
use super::{LONG, SHORT, files};
use crate::sim::disk::Quirks;
use crate::sim::net::{Net, id, path};

/// Creates two peers. The file system of peer 1 behaves as described by `quirks`.
fn net_with_quirks(quirks: Quirks) -> Net {
    Net::with_disks(vec![Quirks::default(), quirks], Keep::Nothing)
}

fn ignoring_case() -> Net {
    net_with_quirks(Quirks { folds_case: true, lacks_exchange: true, ..Quirks::default() })
}

/// Regression: a rename that changed only the case deleted the file on a case-insensitive disk. After a restart, all peers deleted it.
#[test]
fn name_case_can_be_changed_on_case_insensitive_disk() {
    for peer in 0..2 {
        let mut net = ignoring_case();
        net.save(0, "Thesis.txt", "text");
        net.save(0, "Photos/1", "one");
        net.run(LONG);
        for (from, to) in [("Thesis.txt", "thesis.txt"), ("Photos", "photos")] {
            net.respell(peer, &path(from), &path(to)).unwrap();
            net.run(LONG);
        }
        let all = files(&[("thesis.txt", "text"), ("photos", "/"), ("photos/1", "one")]);
        assert_eq!(net.agreed(), all, "renamed at peer {peer}");
        net.stop(1, true);
        net.start(1);
        net.connect_all();
        net.run(LONG);
        assert_eq!(net.agreed(), all, "renamed at peer {peer}, after a restart");
    }
}

/// Regression: two files whose names differed only in case ended up with the same content.
#[test]
fn deleting_one_file_resolves_name_case_conflict() {
    let mut net = ignoring_case();
    net.save(0, "README", "upper");
    net.run(LONG);
    net.save(0, "readme", "lower");
    net.save(0, "other", "text");
    net.run(LONG);
    assert_eq!(net.tree(0), files(&[("README", "upper"), ("readme", "lower"), ("other", "text")]));
    assert_eq!(net.tree(1), files(&[("README", "upper"), ("other", "text")]));
    let troubles = net.troubles();
    assert!(troubles.iter().any(|(why, _)| why.contains("readme") && why.contains("distinguish")), "{troubles:?}");
    net.save(1, "README", "changed");
    net.run(LONG);
    assert_eq!(net.tree(0), files(&[("README", "changed"), ("readme", "lower"), ("other", "text")]));
    net.remove(1, "README");
    net.run(LONG);
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("readme", "lower"), ("other", "text")]));
}

/// Regression: two files had the same content, and the name of one conflicted with another name. The second file was never downloaded.
#[test]
fn file_syncs_even_if_its_duplicate_has_name_conflict() {
    let mut net = ignoring_case();
    let large = large("a");
    net.save(0, "d/a", &large);
    net.run(LONG);
    net.cut(0, 1);
    net.save(0, "D/b", &large);
    net.save(0, "d/b", &large);
    net.run(LONG);
    net.connect(0, 1);
    net.run(LONG);
    assert!(net.tree(1).contains_key("d/b"), "{:?}", net.tree(1));
}

#[test]
fn unicode_normalisation_renames_file_on_all_peers() {
    let mut net = net_with_quirks(Quirks { normalises: true, ..Quirks::default() });
    net.save(0, "\u{e4}", "text");
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("a\u{308}", "text")]));
    net.save(0, "a\u{308}", "changed");
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("a\u{308}", "changed")]));
}

/// Regression: if one disk normalised the Unicode name of a directory, all peers received an empty directory with the new name.
#[test]
fn peer_reports_error_if_disk_alters_directory_name() {
    let mut net = net_with_quirks(Quirks { normalises: true, ..Quirks::default() });
    net.save(0, "\u{e4}/1", "one");
    net.save(0, "other", "text");
    net.run(LONG);
    assert_eq!(net.tree(0), files(&[("\u{e4}", "/"), ("\u{e4}/1", "one"), ("other", "text")]));
    assert_eq!(net.tree(1), files(&[("other", "text")]));
    let troubles = net.troubles();
    assert!(troubles.iter().any(|(why, _)| why.contains("cannot store the name")), "{troubles:?}");
    net.rename(0, "\u{e4}", "ae");
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("ae", "/"), ("ae/1", "one"), ("other", "text")]));
}

#[test]
fn peers_are_in_step_as_soon_as_a_long_collision_ends() {
    for below in ["", "/file", "/sub/file"] {
        for (peer, name) in [(0, "NAME"), (1, "NAME"), (0, "name")] {
            for is_renamed in [false, true] {
                let case = format!("{name}{below} at peer {peer}, renamed: {is_renamed}");
                let mut net = ignoring_case();
                for top in ["NAME", "name"] {
                    net.save(0, &format!("{top}{below}"), top);
                    net.run(7 * LONG);
                }
                let troubles = net.troubles();
                assert!(troubles.iter().all(|(why, _)| why.contains("distinguish")), "{case}: {troubles:?}");
                if is_renamed {
                    net.rename(peer, name, "other");
                } else {
                    net.remove(peer, name);
                }
                net.run(2 * SHORT);
                assert_eq!(net.tree(0), net.tree(1), "{case}");
                assert!(net.engine(0).is_in_step(id(1)) && net.engine(1).is_in_step(id(0)), "{case}");
            }
        }
    }
}
