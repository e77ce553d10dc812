//! First meetings, `--dry-run`, and command lines in the form of other tools.

use std::collections::BTreeSet;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::*;

#[test]
fn other_directories_merge_with_a_warning_despite_quiet() {
    let site = Site::new();
    site.shell("mkdir a b; echo 1 | tee a/same b/same a/list; echo 2 >b/list; touch -t 202001010000 a/*");
    site.run("once a --with b -q").expect(0).expect_stderr(&["differ in 1 path", "older in a: list"]);
    assert_eq!(site.shell("cat a/list a/list.sync-conflict-*"), "2 1");
    assert_eq!(site.run("once a --with b -q").expect(0).stderr, "");
}

fn check_dry_runs(seed: u64, option: &str, rounds: usize) {
    let site = Site::new();
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    site.shell("mkdir a b; echo 0 | tee a/stays b/stays");
    for round in 0..rounds {
        for step in 0..12 {
            let name = ["1", "2", "3", "d/1", "d/2", "d/e/1", "f/1", "d"][rng.next_u32() as usize % 8];
            let path = format!("{}/{name}", ["a", "b"][step % 2]);
            site.shell(&if name == "d" || rng.next_u32().is_multiple_of(4) {
                format!("rm -rf {path}")
            } else {
                format!("mkdir -p $(dirname {path}); echo {round} {step} >{path}; touch -t 20200101{round:02}{step:02} {path}")
            });
        }
        let files = || ["a", "b"].map(|dir| texts(&tree(&site.path(dir))));
        let all = || ["a", "b", "a/.sync", "b/.sync"].map(|dir| tree(&site.path(dir)));
        let line = format!("once a --with b {option}");
        let before = files();
        let untouched = all();
        let predicted = site.run(&format!("{line} --dry-run")).expect(0).stdout;
        assert_eq!(all(), untouched);
        site.run(&line).expect(0);
        let mut done = BTreeSet::new();
        for ((old, new), verbs) in before.iter().zip(&files()).zip([["remove", "receive"], ["delete", "send"]]) {
            let changed = old.keys().chain(new.keys()).filter(|path| old.get(*path) != new.get(*path));
            done.extend(changed.map(|path| format!("{:<7}  {path}", verbs[usize::from(new.contains_key(path))])));
        }
        let is_plain_file = |line: &&str| line.ends_with(char::is_numeric) && !line.contains("conflict");
        let predicted: BTreeSet<_> =
            predicted.lines().filter_map(|line| line.split("  (").next()).filter(is_plain_file).collect();
        assert_eq!(
            predicted,
            done.iter().map(String::as_str).filter(is_plain_file).collect(),
            "seed {seed}, round {round}: {line}"
        );
        assert_eq!(site.run(&format!("{line} --dry-run")).expect(0).stdout, "", "seed {seed}, round {round}: {line}");
    }
}

const DIRECTIONS: [&str; 4] = ["", "--receive-only", "--send-only --prefer here", "--prefer there"];

#[test]
fn dry_run_lists_what_the_run_changes() {
    for option in &DIRECTIONS {
        check_dry_runs(0, option, 2);
    }
}

#[test]
#[ignore = "slow"]
fn dry_run_lists_what_many_runs_change() {
    for (seed, option) in (1..).zip(DIRECTIONS) {
        check_dry_runs(seed, option, 10);
    }
}

#[test]
fn forms_of_rsync_get_the_right_command_and_create_nothing() {
    let site = Site::new();
    site.shell("mkdir src dst; echo 1 >src/a");
    let before = site.shell("find .");
    for (line, right) in [
        ("once src dst", "once src --with dst"),
        ("run src web:dst", "run src --with web:dst"),
        ("once src new --send-only", "once src --with new --send-only"),
        ("src", "once src --with [HOST:]PATH"),
        ("src web:dst", "once src --with web:dst"),
        ("once web:src --with dst", "once dst --with web:src"),
        ("init web:src", "once DIR --with web:src"),
        ("restore web:src a", "restore DIR a --with web:src"),
    ] {
        site.run(line).expect(2).expect_stderr(&[&format!("run sync-peer {right}")]);
    }
    assert_eq!(site.shell("find ."), before);
}

#[test]
fn finder_files_cause_no_conflict_and_keep_no_directory() {
    let site = Site::new();
    save(site.0.path(), &[("a/photos/old/cat", "1"), ("a/photos/.DS_Store", "")]);
    // `a` has the rules of an earlier release, and has logged such a file.
    site.run("init a").expect(0);
    site.shell("grep -v DS_Store a/.sync/ignore >earlier; rm a/.sync/ignore");
    site.once("a", "b").expect(0);
    site.shell("mv earlier a/.sync/ignore");
    site.shell("for at in a b b/photos b/photos/old; do echo $at >$at/.DS_Store; done; mv a/photos a/pictures");
    site.once("a", "b").expect(0);
    assert_eq!(site.shell("ls a b; cat ?/.DS_Store*"), "a: pictures b: pictures a b");
}
