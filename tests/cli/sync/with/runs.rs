//! The runs of a backup, and what `restore` and `verify` read.

use super::*;

#[test]
fn time_selects_only_a_state_that_the_backup_received() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.back_up("");
    site.shell("echo 2 >docs/a");
    site.log_changes();
    let between = now();
    site.shell("echo 3 >docs/a");
    site.back_up("");
    let log = site.run("log docs a").stdout;
    assert_eq!(log.lines().count(), 3);
    let first = log.split_whitespace().nth(1).unwrap();
    for (at, text) in [(&*between, "1"), (&site.runs("b", 0)[1], "3"), (first, "1")] {
        site.run(&format!("restore out . --with b --at {at}")).expect(0);
        assert_eq!(site.shell("cat out/a"), text, "{at}");
    }
    site.run(&format!("checkout b past --at {between}")).expect(0);
    assert_eq!((site.shell("cat past/a"), site.runs("docs", 0)), ("1".to_owned(), site.runs("b", 0)));
    assert_eq!(site.run("status docs --json").json()["backups"][0]["last_success"], site.runs("b", 0)[1]);
}

#[test]
fn continuous_backup_records_each_state_and_restore_undoes_the_last_change() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    let _source = site.start("run docs --with web:docs --send-only --max-size 1");
    site.wait_for("host/docs/a");
    site.run("wait docs").expect(0);
    let first = now();
    site.shell("echo 22 >docs/a");
    site.run("wait docs").expect(0);
    site.run("once docs --with web:docs --send-only").expect(6).expect_stderr(&["another sync-peer"]);
    site.run("restore docs a").expect(0);
    site.run("wait docs").expect(0);
    site.run(&format!("restore out . --with web:docs --at {first}")).expect(0);
    assert_eq!(site.shell("cat docs/a host/docs/a out/a"), "1 1 1");
    eventually("three runs", || Some(site.runs("host/docs", 1)).filter(|runs| runs.len() >= 3).ok_or("fewer"));
}

#[test]
fn verify_finds_damaged_and_missing_old_versions() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/small; seq 20000 >docs/large; seq 30000 50000 >docs/stays");
    site.back_up("");
    site.shell("rm b/.sync/manifests/*/*; mv docs/small docs/large .");
    site.back_up("");
    site.run("verify b").expect(0);
    site.run(&format!("restore out . --with b --at {}", site.runs("b", 0)[0])).expect(0);
    site.shell("cmp large out/large; cmp docs/stays out/stays");
    site.shell("rm b/.sync/chunks/*/*; for old in b/.sync/files/*/*; do printf x 1<>$old; done");
    let found = site.run("verify b").expect(1).stdout;
    for (path, what) in [("small: ", "is missing"), ("large: ", "is damaged")] {
        assert!(found.lines().any(|line| line.starts_with(path) && line.ends_with(what)), "{found}");
    }
}

#[test]
fn restored_directories_get_their_modes() {
    let site = Site::new();
    site.shell("mkdir -p docs/d/e; echo 1 >docs/d/e/a; chmod 775 docs/d; chmod 750 docs/d/e");
    site.back_up("");
    site.shell("chmod 777 docs");
    site.back_up("");
    let modes = |dir: &str| ["", "d", "d/e"].map(|at| site.path(dir).join(at).metadata().unwrap().mode() & 0o777);
    site.run("restore new d/e/a --with b").expect(0);
    assert_eq!(modes("new"), [0o777, 0o775, 0o750]);
    site.shell("rm -r new/d/e; chmod 711 new/d");
    site.run("restore new d/e/a --with b").expect(0);
    assert_eq!(modes("new"), [0o777, 0o711, 0o750]);
}

#[test]
fn quiet_once_keeps_its_json_events_and_ready_file() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 | tee docs/a docs/b");
    let result = site.run("once docs --with b --send-only -q --json --ready-file ready --ignore b").expect(0);
    assert!(["ready", "warning", "summary"].iter().all(|event| result.stdout.contains(event)), "{result:?}");
    assert!(site.path("ready").exists());
}
