//! A git repository on a laptop and on a server.

use super::*;
use crate::pool::terminal::Terminal;

/// Makes `app` with unpushed and uncommitted work, and then a fresh clone on the host.
const CLONES: &str =
    "git init -qb main origin; cd origin; printf '.env\nbuild/\n' >.gitignore; echo 1 | tee code notes version obsolete
    git add .; git commit -qm first; cd ..; git clone -q origin app
    echo 2 >app/code; rm app/obsolete; git -C app commit -qam unpushed; echo 2 >app/notes; touch -t 202001010000 app/*
    git clone -q origin host/app";

#[test]
#[ignore = "slow"]
fn working_day_commits_what_was_staged_and_sends_no_ignored_file() {
    let Some(site) = Site::with_sshd() else { return };
    if !has(&["git"]) {
        return;
    }
    site.shell(CLONES);
    site.shell("echo laptop-secret >app/.env; echo server-secret >host/app/.env");
    let line = "run app --with web:~/app --gitignore --ignore .git --prefer here";
    let peer = Process::start(site.command(&Vec::from_iter(line.split(' '))));
    peer.out.line_with("ready");
    let step = |dir: &str, script: &str| {
        let output = site.shell(&format!("cd {dir}; {script}"));
        site.run("wait app").expect(0);
        site.shell("git -C app status; git -C host/app status; diff -r -x .git -x .sync -x .env -x build app host/app");
        assert_eq!(site.shell("grep -rl laptop-secret host/app || :; grep -rl server-secret app || :"), "", "{script}");
        output
    };
    let commit = |dir, file: &str| {
        let staged = step(dir, &format!("echo {dir} >>{file}; git add {file}; git write-tree"));
        let script = "git commit -qm work; git show --name-only --format=%T";
        assert_eq!(step(dir, script), format!("{staged} {file}"));
    };
    assert_eq!(step("app", "cat code notes"), "2 2");
    for (dir, secret) in [("app", "laptop-secret"), ("host/app", "server-secret")] {
        let name = &secret[..6];
        commit(dir, name);
        step(dir, "mkdir build; cat code .env >build/program; echo draft >draft");
        step(dir, "git stash -qu");
        assert!(!site.path("app/.syncignore").exists());
        step(dir, &format!("echo {secret} >>.env; git checkout -qb topic HEAD~"));
        commit(dir, &format!("{name}-topic"));
        step(dir, "git rebase -q main");
        assert_eq!(step(dir, "git stash pop -q; cat draft"), "draft");
        step(dir, "git clean -qfd");
        commit(dir, "version");
    }
    assert_eq!(site.run("conflicts app").stdout, "");
    let log = site.run("log app").stdout;
    assert!([".env", "build", ".git/"].iter().all(|name| !log.contains(name)), "{log}");
}

#[test]
fn fresh_clone_is_refused_until_an_option_chooses() {
    if !has(&["git"]) {
        return;
    }
    for (side, loser, expected) in [("here", "host/app", "2 2 1"), ("there", "app", "1 1 2")] {
        let site = Site::new();
        site.shell(CLONES);
        for options in ["", "--ignore .git"] {
            let refused = site.run(&format!("once app --with web:app {options}")).expect(5);
            refused.expect_stderr(&["--prefer here", "older in app: code"]);
        }
        assert_eq!(site.shell("find . -name '.sync*'"), "");
        site.run(&format!("once app --with web:app --prefer {side}")).expect(0);
        assert_eq!(site.shell(&format!("cat app/code host/app/notes {loser}/.sync/replaced/*/code")), expected);
        site.once("app", "web:app").expect(0);
        assert_eq!(site.path("app/obsolete").exists(), side == "there");
        assert_eq!(site.shell("for at in app host/app; do git -C $at log -1 --format=%s; done"), "unpushed first");
    }
}

#[test]
fn terminal_asks_and_leaves_git_out_by_default() {
    if !has(&["git"]) {
        return;
    }
    let site = Site::new();
    site.shell(CLONES);
    let terminal = Terminal::open(site.0.path());
    for (answer, code, texts) in [("\n", 5, "2 1"), ("h\n", 0, "2 2")] {
        terminal.send_keys("sync-peer once app --with host/app -q; echo code $?\n");
        terminal.wait_for("Leave .git out? [Y/n]");
        terminal.send_keys("\n");
        assert!(terminal.wait_for("[q]uit?").contains("older in app: notes"));
        terminal.send_keys(answer);
        terminal.wait_for(&format!("code {code}"));
        assert_eq!(site.shell("cat app/code host/app/code"), texts);
    }
    terminal.send_keys("sync-peer once origin --with new -q; echo code $?\n");
    terminal.wait_for("[Y/n]");
    terminal.send_keys("\n");
    terminal.wait_for("code 0");
    assert_eq!(site.shell("ls -d new/.git* new/code | LC_ALL=C sort"), "new/.gitignore new/code");
}

#[test]
fn copied_repository_gets_no_locks_and_fails_on_a_conflict() {
    let site = Site::new();
    save(
        &site.path("app"),
        &[(".git/index", "1"), (".git/index.lock", ""), (".git/refs/a.lock", ""), ("Cargo.lock", "")],
    );
    site.once("app", "copy").expect(0);
    assert_eq!(Vec::from_iter(texts(&tree(&site.path("copy"))).into_keys()), [".git/index", "Cargo.lock"]);
    save(site.0.path(), &[("app/.git/index", "2"), ("copy/.git/index", "3")]);
    site.once("app", "copy").expect(1).expect_stderr(&["--ignore .git", "git reset"]);
    site.run("once app --with copy --ignore .git").expect(0);
}

#[test]
fn ignore_options_hold_on_both_sides_without_their_file() {
    for line in
        ["once app --with web:app", "once app --with web:app --send-only", "once host/app --with app --receive-only"]
    {
        let site = Site::new();
        let line = format!("{line} --gitignore --ignore *.o");
        save(&site.path("app"), &[(".gitignore", ".env"), (".env", "ours"), ("a.o", ""), (".git/HEAD", "")]);
        site.run(&line).expect(0);
        site.shell("rm -f app/.syncignore; echo theirs >host/app/.env");
        site.run(&line).expect(0);
        assert_eq!(site.shell("cat host/app/.env app/.env; find . -name .syncignore"), "theirs ours", "{line}");
        if !line.contains("-only") {
            site.once("app", "web:app").expect(0);
        }
        let log = site.run("log app").stdout;
        assert!(!log.contains(".env") && !log.contains("a.o"), "{line}: {log}");
    }
}

#[test]
fn status_on_the_server_undoes_no_commit() {
    if !has(&["git"]) {
        return;
    }
    for (options, version) in [("", 2), ("--object-format=sha256", 4)] {
        let site = Site::new();
        let commit = |script: &str| {
            site.shell(&format!("cd app; {script}; git commit -qm work; git show --name-only --format="))
        };
        site.shell(&format!("git init -q --template= {options} app; git -C app config index.version {version}"));
        commit("echo 1 | tee a >b; git add .");
        site.once("app", "server").expect(0);
        commit("echo 2 | tee a >new; git add .");
        site.shell("git -C server status");
        let result = site.once("app", "server").expect(0);
        assert!(!result.stderr.contains("conflict"), "{result:?}");
        assert_eq!(site.shell("git -C server status -s; git -C app status -s"), "");
        site.once("app", "server").expect(0);
        assert_eq!(commit("echo 2 >b; git add b"), "b", "{options}");
    }
}

#[test]
fn fetch_takes_no_commit_off_a_branch_in_a_reftable() {
    let site = Site::new();
    if site.shell("git init -qb main --ref-format=reftable origin 2>/dev/null || echo old") == "old" {
        return skip("git 2.45");
    }
    site.shell("git -C origin commit -qm first --allow-empty; git clone -q --ref-format=reftable origin app");
    let branches =
        || site.shell("for at in app server; do git -C $at fsck --no-dangling; git -C $at log --format=%s; done");
    site.once("app", "server").expect(0);
    site.shell("git -C origin commit -qm upstream --allow-empty; git -C app commit -qm mine --allow-empty");
    site.shell("git -C server fetch -q; git -C server pack-refs");
    site.once("app", "server").expect(1).expect_stderr(&["each keeps its own branches", "delete this copy"]);
    assert_eq!(branches(), "mine first first");
    assert_eq!(site.shell("git -C server log -1 --format=%s origin/main"), "upstream");

    // The commit is garbage for the server.
    site.shell("git -C server gc -q --prune=now");
    site.once("app", "server").expect(1);
    assert_eq!(branches(), "mine first first");

    site.shell("git -C app fetch -q ../server 'refs/heads/*:refs/remotes/server/*'");
    site.once("app", "server").expect(1);
    site.shell("find app/.git -name '*conflict*' -delete");
    site.once("app", "server").expect(0);
    assert_eq!(branches(), "mine first mine first");
}
