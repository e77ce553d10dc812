//! The rules of one link, and the files that a backup leaves out.

use super::*;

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
    let _mirror = site.start("run stick --with web:../docs --receive-only --gitignore --no-compression");
    site.wait_for("stick/.gitignore");
    site.once("desktop", "docs").expect(0);
    assert_eq!(site.shell("cat desktop/.env; echo next-secret >docs/.env; echo public >docs/a"), "first-secret");
    site.run("wait stick").expect(0);
    eventually("the copy of the wire", || (site.shell("grep -l public wire || :") == "wire").then_some(()).ok_or(""));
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
    for dir in ["hub", "b"] {
        site.run(&format!("once of-{dir} --with {dir} --receive-only --keep 0s --max-size 1")).expect(0);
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
    let warnings = site.back_up("");
    assert!(["by the rule '.git'", "had --ignore '.git/logs'"].iter().all(|it| warnings.contains(it)), "{warnings}");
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
    site.wait_for("b/.sync/runs.jsonl");
    site.shell("echo 1 >docs/.env");
    source.err.line_with("not backed up: .env");
}
