//! The rules of one link, and the files that a backup leaves out.

use super::*;
use crate::common::mount::Mount;

#[test]
fn rule_of_a_mirror_hides_no_change_from_another_peer() {
    let site = Site::new();
    site.shell("mkdir -p docs/videos; cd docs; echo 1 >a; echo 2 >videos/deleted; echo 3 >videos/old");
    site.once("docs", "desktop").expect(0);
    site.shell("echo 4 >docs/videos/added");
    site.run("once stick --with docs --receive-only --ignore videos").expect(0);
    assert!(!site.run("log stick").stdout.contains("added"));
    site.shell("cd docs/videos; rm deleted; mv old new");
    site.once("docs", "desktop").expect(0);
    assert_eq!(["docs", "desktop"].map(|dir| site.files(dir)), ["a videos/added videos/new"; 2]);
    assert_eq!(site.files("stick"), "a");
}

#[test]
fn running_mirror_gets_no_ignored_content_while_another_peer_does() {
    let site = Site::new();
    site.shell("mkdir docs; echo .env >docs/.gitignore; echo first-secret >docs/.env");
    site.set_ssh(&format!("({SSH}) | tee -a wire"));
    let _mirror = site.start("run stick --with web:../docs --receive-only --gitignore --compress");
    site.wait_for("stick/.gitignore");
    site.once("desktop", "docs").expect(0);
    assert_eq!(site.shell("cat desktop/.env; echo next-secret >docs/.env; echo public >docs/a"), "first-secret");
    site.run("wait stick").expect(0);
    eventually("the copy of the wire", || (site.shell("grep -l public wire || :") == "wire").ok_or(""));
    assert_eq!(site.shell("grep -rl secret stick wire || :"), "");
}

#[test]
fn limits_of_a_mirror_spare_the_versions_of_other_links() {
    let site = Site::new();
    site.shell("mkdir docs; echo first >docs/a");
    for text in ["second", "third"] {
        site.once("docs", "hub").expect(0);
        site.back_up("");
        site.shell(&format!("echo {text} >docs/a"));
    }
    // A backup has no mirrors.
    for (dir, code) in [("hub", 0), ("b", 5)] {
        site.run(&format!("once of-{dir} --with {dir} --receive-only --keep 0s --max-size 1")).expect(code);
        assert_eq!(site.shell(&format!("cat {dir}/.sync/chunks/*/*")), "first");
    }
}

#[test]
fn rule_of_an_option_ends_in_a_repository_when_its_line_is_deleted() {
    let site = Site::new();
    site.shell("mkdir -p app/.git; echo 1 | tee app/.env app/a.log");
    site.run("once app --with server --ignore .env --ignore *.log").expect(0);
    let is_ignored = |path: &str| site.run(&format!("why app {path}")).stdout.contains("is ignored");
    assert_eq!(site.run("once app --with server -q").expect(0).stderr, "");
    site.shell("rm app/.syncignore");
    assert_eq!([".env", "a.log"].map(is_ignored), [true, true]);
    site.run("once app --with b --send-only").expect(0);
    assert_eq!(site.files("b"), "");
    site.shell("echo .env >app/.syncignore");
    assert_eq!([".env", "a.log"].map(is_ignored), [true, false]);

    // 0.4.0 has copied the rules to this file.
    site.shell("echo '*.log' >>app/.sync/ignore");
    site.start("run app --with server -q").err.line_with("the rule '*.log' in .sync/ignore overrides");
}

#[test]
fn backup_names_its_omissions_at_first_and_after_a_change_of_rules() {
    let site = Site::new();
    site.shell("mkdir -p docs/.git; cd docs; echo 1 | tee a a~ .DS_Store .git/HEAD .git/index.lock");
    assert_eq!(site.back_up(""), "", "the default rules");
    site.shell("echo .git >docs/.syncignore");
    assert!(site.back_up("").contains("not backed up: .git, by the rule '.git' in .syncignore"));
    site.shell("rm -r state");
    assert_eq!(site.back_up(""), "");
    site.shell("echo '*.iso' >>b/.sync/ignore; echo 2 >docs/disk.iso");
    assert!(site.back_up("").contains("disk.iso, by the rule '*.iso' in the backup's .sync/ignore"));
    for dir in ["docs", "b"] {
        let omitted = &site.run(&format!("status {dir} --json")).json()["backups"][0]["omitted"][0];
        assert_eq!(
            *omitted,
            serde_json::json!({ "rule": ".git", "file": ".syncignore", "count": 1, "paths": [".git"] })
        );
    }
}

#[test]
fn include_adds_ignored_files_to_one_backup() {
    let site = Site::new();
    site.shell(
        "mkdir -p docs/.git/logs docs/out; cd docs; printf '.env\\nout\\n' >.gitignore
        echo 1 | tee .env .git/HEAD .git/logs/HEAD out/kept out/other",
    );
    let two_way = "once docs --with server --gitignore --ignore .git";
    site.run(two_way).expect(0);
    let warnings = site.back_up("--include .git --include out/kept --ignore .git/logs");
    assert!([".env", "out/other", ".git/logs"].iter().all(|path| warnings.contains(path)), "{warnings}");
    site.run("restore new . --with b").expect(0);
    site.run(two_way).expect(0);
    assert_eq!(site.files("new"), ".git/HEAD .gitignore .syncignore out/kept");
    assert_eq!(site.files("server"), ".gitignore .syncignore");
    let warnings = site.back_up("--ignore .git/logs");
    assert!(
        ["by the rule '.git'", "ignore 2 files of the backup"].iter().all(|it| warnings.contains(it)),
        "{warnings}"
    );
}

#[test]
fn backup_above_or_below_a_synchronised_directory_obeys_its_rules_and_copies_no_key() {
    let site = Site::new();
    site.shell(
        "mkdir -p docs/app/src; cd docs/app; printf '/src/key\\n*.o\\n' >.gitignore; echo '!kept.o' >src/.gitignore
        echo 1 | tee src/key src/a.o src/kept.o src/local src/code",
    );
    let _peer = site.start("run docs/app --with server --gitignore");
    site.shell("echo local >>docs/app/.sync/ignore");
    for (source, backup, src) in
        [("docs", "above", "app/src"), ("docs/app", "beside", "src"), ("docs/app/src", "below", "")]
    {
        site.run(&format!("once {source} --with {backup} --send-only -q"))
            .expect(0)
            .expect_stderr(&["'/src/key'", "'local'"]);
        assert_eq!(site.files(&format!("{backup}/{src}")), ".gitignore code kept.o");
    }
    assert_eq!(site.shell("find docs above/app -name .sync"), "docs/app/.sync");
    site.run("wait docs/app").expect(0);
}

#[test]
fn rule_of_an_option_outlasts_its_file_for_a_mirror_of_a_subdirectory_in_git() {
    let site = Site::new();
    site.shell("mkdir .git; host/bin/sync-peer init docs; echo 1 | tee docs/a docs/.env");
    site.start("run docs --no-discovery --listen 127.0.0.1:0 --ignore .env").kill();
    site.shell("rm docs/.syncignore");
    site.run("once stick --with docs --receive-only").expect(0);
    site.back_up("");
    assert_eq!(["stick", "b"].map(|dir| site.files(dir)), ["a"; 2]);
}

#[test]
fn running_backup_names_a_rule_that_begins_to_match() {
    let site = Site::new();
    site.shell("mkdir docs; echo .env >docs/.syncignore");
    let source = site.start("run docs --with b --send-only -q");
    site.wait_for("b/.sync/catalog/runs.jsonl");
    site.shell("echo 1 >docs/.env");
    source.err.line_with("not backed up: .env");
}

#[test]
fn ignored_files_leave_later_runs_and_most_need_a_confirmation() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; cd docs; echo 1 | tee db db-wal; for n in $(seq 10); do echo $n >d/$n; done");
    site.back_up("--keep 36500d");
    let first = now();
    let once = "once docs --with b --send-only -q --ignore *-wal";
    assert_eq!(site.run(&format!("{once} --dry-run")).expect(0).stdout, "delete   db-wal\n");
    site.run(once).expect(0).expect_stderr(&["ignore 1 file of the backup", "expire after 21"]);
    site.shell("rm -r state");
    site.run(&format!("{once} --ignore d")).expect(1).expect_stderr(&["correct the rules", "--yes-delete 10"]);
    assert_eq!(site.shell("ls b/d | wc -l"), "10");
    site.run(&format!("{once} --ignore d --yes-delete 10")).expect(0);
    site.run("restore new . --with b").expect(0);
    site.run(&format!("restore old . --with b --at {first}")).expect(0);
    assert_eq!(site.shell("ls b; ls new; ls old"), "db db d db db-wal");
    site.run("verify b").expect(0);
}

#[test]
fn backup_has_the_files_of_editors_unless_their_original_is_ignored() {
    let site = Site::new();
    site.shell("mkdir -p docs/app/Live~; cd docs/app; echo 1 | tee Live~/a a~ .env .env~ .env.swn ../b~");
    site.run("once docs/app --with server --ignore .env").expect(0);
    assert_eq!(site.files("server"), ".syncignore Live~/a");
    assert!(site.run("once docs --with b --send-only --dry-run").expect(0).stdout.contains("b~"));
    site.back_up("");
    site.run("restore new . --with b").expect(0);
    assert_eq!(["b", "new"].map(|dir| site.files(dir)), ["app/.syncignore app/Live~/a app/a~ b~"; 2]);
}

#[test]
fn omitted_rule_applies_until_it_is_reset_even_without_the_cache() {
    let site = Site::new();
    site.shell("mkdir docs; echo secret >docs/key");
    site.back_up("--exclude key");
    for (name, loss) in [("a", "rm b/.sync/pinned"), ("b", "rm -r state")] {
        site.shell(&format!("{loss}; echo 1 >docs/{name}"));
        assert_eq!(site.run("once docs --with b --send-only -n").expect(0).stdout, format!("send     {name}\n"));
        site.run("once docs --with b --send-only").expect(1).expect_stderr(&["had --ignore 'key'", "--reset-rules"]);
    }
    assert_eq!(site.files("b"), "a b");
    site.shell("find state -name pinned -delete");
    site.run("once docs --with b --send-only").expect(1).expect_stderr(&["had --ignore 'key'"]);
    site.back_up("--reset-rules");
    site.back_up("");
    assert_eq!(site.files("b"), "a b key");
}

#[test]
fn rules_come_from_a_file_and_from_tags_of_caches() {
    let site = Site::new();
    site.shell(
        "mkdir -p docs/cache/d docs/fake; echo \"$PWD/docs/key\" >rules; echo '*.o' >>rules; cd docs
        echo 1 | tee key a.o cache/a cache/d/a fake/a fake/CACHEDIR.TAG
        echo 'Signature: 8a477f597d28d172789f06886806bc55' >cache/CACHEDIR.TAG",
    );
    site.back_up("--exclude-file rules");
    site.shell("sed -i '$d' rules");
    let warnings = site.back_up("--exclude-file rules --exclude-caches");
    assert!(["ignore 2 files", "in cache/CACHEDIR.TAG"].iter().all(|it| warnings.contains(it)), "{warnings}");
    site.run("once docs --with b --send-only").expect(1).expect_stderr(&["--exclude-caches --exclude-file"]);
    assert_eq!(site.files("b"), "a.o cache/CACHEDIR.TAG fake/CACHEDIR.TAG fake/a");
    site.run("once docs --with b --send-only --exclude-file typo").expect(2);
}

#[test]
fn one_file_system_names_each_mount_point_and_keeps_it_empty() {
    let site = Site::new();
    site.shell("mkdir -p docs/later docs/bound other; echo 1 | tee docs/a docs/later/a other/a");
    let Some(_bound) = Mount::bind(&site.path("other"), &site.path("docs/bound")) else { return };
    // On other systems, each mount has its own device number.
    let _portable = netbelt_os::is_portable().then(|| Mount::tmpfs(&site.path("docs/bound"), "1m"));
    site.shell("echo 1 >docs/bound/a");
    let warnings = site.back_up("-x");
    assert!(warnings.contains("bound (--one-file-system)"), "{warnings}");
    let _later = Mount::tmpfs(&site.path("docs/later"), "1m");
    site.shell("echo 2 >docs/later/b");
    assert!(site.back_up("-x").contains("later (--one-file-system)"));
    assert_eq!((site.files("b"), site.shell("ls b")), ("a".to_owned(), "a bound later".to_owned()));
}
