//! Exclusions that were written for restic or rsync, and the copies of excluded files. `tests/exclusions.py` runs those programs.

use super::*;

const ONCE: &str = "once docs --with b --send-only --quiet";

/// Returns a site whose `docs` has the space-separated `files`.
fn site_with(files: &str) -> Site {
    let site = Site::new();
    save(&site.path("docs"), &Vec::from_iter(files.split(' ').map(|file| (file, "1"))));
    site
}

/// Writes the file `rules`, in which `@` stands for the site.
fn write_rules(site: &Site, text: &str) {
    let top = site.0.path().canonicalize().unwrap();
    fs::write(site.path("rules"), text.replace('@', top.to_str().unwrap())).unwrap();
}

#[test]
fn backup_obeys_the_spellings_of_restic_and_rsync() {
    let site = site_with(".ssh/key .gnupg/key .aws/key x/a/b x/.ssh/key top.pem x/a.pem $RECYCLE.BIN/a kept");
    write_rules(&site, "\u{feff}@/*/.ssh \r\n; $USER\r\n- .gnupg/\r\n\r\na/b\r\ndocs/*.pem\r\n$RECYCLE.BIN");
    let mut command = site.command(&Vec::from_iter(ONCE.split(' ')));
    command.args(["--exclude-file", "rules", "--exclude", "- .aws/"]);
    run(command).expect(0);
    assert_eq!(site.files("b"), "kept x/.ssh/key x/a.pem");
}

#[test]
fn ignore_keeps_the_meaning_of_git_and_its_order_among_exclusions() {
    let site = site_with("a/b x/a/b 1.log 2.log");
    site.back_up("--ignore a/b --exclude *.log --ignore !?.log --exclude 2.log");
    assert_eq!(site.files("b"), "1.log x/a/b");
}

#[test]
fn all_refused_rules_are_named_at_once() {
    let site = site_with("a");
    write_rules(&site, "+ a\n/home/$USER/.ssh\n*.o\n@/host/key\n./a\n- @/host/bin\n");
    let result = site.run(&format!("{ONCE} --exclude-file rules --exclude /usr/bin")).expect(2);
    result.expect_stderr(&[
        "rules:1: the rule '+ a' is an inclusion of rsync: write !a",
        "rules:2: the rule '/home/$USER/.ssh' is not expanded",
        "host/key' is outside docs",
        "rules:5: the rule './a' is invalid",
        "host/bin' is outside docs",
        "the rule '/usr/bin' is outside docs",
    ]);
    site.run("once docs --with b --exclude --send-only").expect(2);
    assert!(!site.path("b").exists());
}

#[test]
fn pull_matches_absolute_rules_against_the_remote_path() {
    let site = Site::new();
    site.shell("mkdir -p host/ada/.ssh; cd host/ada; echo 1 | tee .ssh/key .netrc letter");
    let pull = "once stick --with web:ada --receive-only --exclude-file rules";
    write_rules(&site, "@/host/bob/.ssh\n");
    site.run(pull).expect(2).expect_stderr(&["is outside"]);
    assert!(!site.path("stick").exists());
    write_rules(&site, "@/host/*/.ssh\n@/host/ada/.netrc\n");
    site.run(pull).expect(0);
    assert_eq!(site.files("stick"), "letter");
}

#[test]
fn rule_may_begin_with_the_names_of_the_source_but_not_with_that_of_a_mirror() {
    let site = Site::new();
    save(&site.path("home/ada"), &[(".ssh/key", "1"), (".netrc", "1"), ("letter", "1")]);
    site.run("once home/ada --with b --send-only --exclude /ada/.ssh").expect(2).expect_stderr(&["write /.ssh"]);
    site.run("once home/ada --with b --send-only --exclude home/ada/.ssh --exclude ada/.netrc").expect(0);
    assert_eq!(site.files("b"), "letter");
    site.run("once copy --with home/ada --receive-only --exclude copy/letter --exclude ada/.ssh").expect(0);
    assert_eq!(site.files("copy"), ".netrc letter");
    save(&site.path("home/ada"), &[("ada/letter", "1")]);
    site.run("once home/ada --with c --send-only --exclude /ada/letter").expect(0);
    assert_eq!(site.files("c"), ".netrc .ssh/key letter");
}

#[test]
fn negation_that_begins_above_the_source_is_refused_with_one_that_works() {
    let site = site_with(".config/keep .config/junk");
    let once = format!("{ONCE} --exclude-file rules");
    for top in ["docs", "@/*"] {
        write_rules(&site, &format!("{top}/.config/*\n!{top}/.config/keep\n"));
        site.run(&once).expect(2).expect_stderr(&["rules:2", "write !/.config/keep"]);
    }
    write_rules(&site, "docs/.config/*\n!/.config/keep\n");
    site.run(&once).expect(0);
    assert_eq!(site.files("b"), ".config/keep");
}

/// `--ignore` stores the lines that `--exclude` has stored in 0.8.0.
#[test]
fn wider_exclusion_of_a_backup_sends_no_further_file_and_names_those_that_leave() {
    let site = site_with("tmp/a tmp/b.key x/tmp/a x/tmp/b.key y");
    site.back_up("--ignore *.key --ignore tmp/* --ignore !tmp/b.key");
    assert_eq!(site.files("b"), "tmp/b.key x/tmp/a y");
    let options = "--exclude *.key --exclude tmp/* --exclude !tmp/b.key";
    let warnings = site.back_up(options);
    assert!(["ignore 1 file of the backup", "x/tmp/a"].iter().all(|it| warnings.contains(it)), "{warnings}");
    assert_eq!((site.files("b"), site.back_up(options)), ("tmp/b.key y".to_owned(), String::new()));
}

#[test]
#[ignore = "slow"]
fn wider_exclusion_of_a_peer_spares_stored_negations_and_later_rules() {
    for (edit, expected) in [("", "tmp/a.md x/tmp/a.md"), ("x\n!tmp/b\n", "tmp/a.md tmp/b")] {
        let site = site_with("first");
        site.run("once docs --with b --ignore tmp/* --ignore !*.md").expect(0);
        site.shell(&format!("cd docs; printf '{edit}' >>.syncignore; mkdir -p tmp x/tmp"));
        site.shell("cd docs; echo 1 | tee tmp/a.md tmp/b x/tmp/a.md x/tmp/b");
        site.run("once docs --with b --exclude tmp/* --exclude !*.md").expect(0);
        assert_eq!(site.files("b"), format!(".syncignore first {expected}"));
    }
}

/// `git stash -u` removes an untracked `.syncignore`.
#[test]
fn new_line_keeps_the_stored_rules_while_their_file_is_missing() {
    let site = site_with(".git/HEAD .env build/out a");
    site.run("once docs --with b --ignore .git --ignore .env --ignore build/out").expect(0);
    site.shell("rm docs/.syncignore");
    site.run("once docs --with b --ignore .git --exclude build/out").expect(0);
    assert_eq!(site.files("b"), ".syncignore a");
}

#[test]
fn backup_fails_for_a_dump_beside_an_excluded_file_until_a_rule_decides() {
    let site = site_with("shop.db shop.db~ shop.db.tmp notes.bak");
    let once = format!("{ONCE} --exclude *.db");
    site.run(&once).expect(0);
    site.shell("cd docs; echo 1 | tee shop.db.bak shop.db.orig");
    let advice = [
        "shop.db.bak: add --include '*.db.bak' to back it up, or --exclude '*.db.bak'",
        "shop.db.orig: add --include '*.db.orig' to back it up, or --exclude '*.db.orig'",
    ];
    for change in ["echo 1 >docs/new", ":", "rm -r state"] {
        site.shell(change);
        site.run(&once).expect(1).expect_stderr(&advice);
    }
    assert_eq!((site.files("b"), site.runs("b", 1)), ("new notes.bak".to_owned(), vec!["complete".to_owned(); 4]));
    site.run(&format!("{once} --include *.db.bak --exclude *.db.orig")).expect(0);
    assert_eq!(site.files("b"), "new notes.bak shop.db.bak");
    assert_eq!(site.run("once docs --with peer --quiet --exclude *.db").expect(0).stderr, "");
}

#[test]
fn running_backup_warns_of_a_new_dump() {
    let site = site_with("shop.db");
    let source = site.start("run docs --with b --send-only --quiet --exclude *.db");
    source.err.line_with("not backed up: shop.db");
    site.shell("echo 1 >docs/shop.db.bak");
    source.err.line_with("shop.db.bak: add --include");
}
