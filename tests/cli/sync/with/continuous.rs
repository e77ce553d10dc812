//! `run --send-only`, with `wait`, `top` and `status`.

use super::*;

const RUN: &str = "run docs --with web:docs --send-only";

impl Site {
    /// Starts a backup of `docs`, and returns after its first run.
    fn start_backup(&self, line: &str) -> Process {
        let source = self.start(&format!("{line} --json"));
        source.out.line_with(r#""idle""#);
        source
    }

    fn wait_for_files(&self, dir: &str, expected: &str) {
        // A batch can move a file while it is listed.
        let list =
            format!("cd {dir}; find . -name .sync -prune -o -type f -print 2>/dev/null | cut -c 3- | LC_ALL=C sort");
        eventually("the files of the source", || {
            let found = self.shell(&list);
            if found == expected { Ok(()) } else { Err(found) }
        });
    }

    fn logins(&self) -> usize {
        fs::read_to_string(self.path("sessions")).unwrap().lines().count()
    }
}

#[test]
fn watcher_backs_up_new_and_moved_directories() {
    let site = Site::new();
    site.shell("mkdir -p docs/old/deep; echo 1 >docs/old/deep/a");
    let _source = site.start_backup(RUN);
    site.shell("mkdir -p docs/new/deep; echo 2 >docs/new/deep/b; mv docs/old docs/moved");
    site.wait_for_files("host/docs", "moved/deep/a new/deep/b");
    site.shell("echo 3 >docs/new/deep/c; rm docs/moved/deep/a");
    site.wait_for_files("host/docs", "new/deep/b new/deep/c");
}

#[test]
#[ignore = "slow"]
fn removed_rule_brings_its_directory_into_the_backup_and_under_watch() {
    let site = Site::new();
    site.shell("mkdir -p docs/build/d; echo build >docs/.syncignore; echo 1 >docs/build/d/a");
    let _source = site.start_backup(RUN);
    site.shell(": >docs/.syncignore");
    site.wait_for_files("host/docs", ".syncignore build/d/a");
    site.shell("echo 2 >docs/build/d/b");
    site.wait_for_files("host/docs", ".syncignore build/d/a build/d/b");
}

#[test]
fn wait_records_a_run_only_if_more_than_the_time_of_a_directory_has_changed() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; echo 1 >docs/d/a");
    let _source = site.start_backup(RUN);
    site.shell("touch -t 200102030405 docs/d");
    // The line goes on if the watcher reports that change only during the run.
    assert!(site.run("wait docs").expect(0).stdout.starts_with("in sync with 1 peer"));
    assert_eq!(site.runs("docs", 1), ["complete"]);
    site.shell("echo 22 >docs/d/a");
    site.run("wait docs").expect(0);
    assert_eq!((site.shell("cat host/docs/d/a"), site.runs("host/docs", 1).len()), ("22".to_owned(), 2));
}

#[test]
fn status_and_top_show_a_running_backup_and_a_signal_ends_it() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    let mut source = site.start_backup(RUN);
    let status = site.run("status docs --json").json();
    assert_eq!((&status["running"], &status["files"]), (&true.into(), &1.into()));
    assert_eq!((status["trusts"][0]["in_step"].as_bool(), site.logins()), (Some(true), 1));
    let mut top = Process::start(site.command(&["top", "docs"]));
    top.out.line_with("changed here: a");
    site.shell("echo 22 >docs/b");
    top.out.line_with("changed here: b, 3 bytes");
    source.signal("TERM");
    assert!(source.wait_for_exit().success());
    source.out.line_with(r#""summary""#);
    assert_eq!(top.wait_for_exit().code(), Some(3));
    site.run("wait docs").expect(3);
}

#[test]
fn mass_deletion_waits_for_its_confirmation() {
    let site = Site::new();
    site.shell("mkdir docs; for n in $(seq 12); do echo $n >docs/$n; done");
    let _source = site.start_backup(RUN);
    site.shell("rm docs/*");
    for line in ["wait docs", "wait docs --yes-delete 11"] {
        let result = site.run(line).expect(1).expect_stderr(&["12 files", "--yes-delete"]);
        assert_eq!((&*result.stdout, &*site.shell("ls host/docs | wc -l")), ("", "12"));
    }
    site.run("wait docs --yes-delete").expect(0);
    assert_eq!(site.files("host/docs"), "");
}

#[test]
fn backup_starts_while_its_host_is_down_and_catches_up() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site.set_ssh(&format!(
        "[ -e down ] && echo 'ssh: connect to host web port 22: No route to host' >&2 && exit 255\n{SSH}"
    ));
    site.shell("touch down");
    site.run(RUN).expect(3);
    site.shell("rm down");
    site.run("once docs --with web:docs --send-only").expect(0);
    site.shell("touch down; echo 2 >docs/b");
    let source = site.start(RUN);
    source.err.line_with("trying again");
    site.run("wait docs --timeout 100ms").expect(124).expect_stderr(&["not connected", "No route"]);
    site.run(RUN).expect(6).expect_stderr(&["another sync-peer"]);
    site.shell("rm down");
    site.wait_for_files("host/docs", "a b");
}

#[test]
fn forget_reaches_a_running_backup_and_untrust_ends_it() {
    let site = Site::new();
    site.shell("mkdir docs; echo secret >docs/key; echo 1 >docs/a");
    let mut source = site.start_backup("run docs --with b --send-only");
    site.shell("rm docs/key");
    site.run("wait docs").expect(0);
    assert_eq!(site.run("forget docs key").expect(0).stdout, "key\n");
    eventually("the erasure", || {
        let found = site.shell("grep -rl secret b 2>/dev/null || :");
        if found.is_empty() { Ok(()) } else { Err(found) }
    });
    site.run("untrust docs b").expect(0);
    assert_eq!(source.wait_for_exit().code(), Some(5));
}

#[test]
fn gc_works_beside_a_running_backup() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    let _source = site.start_backup("run docs --with b --send-only");
    site.shell("echo 2 >docs/b");
    site.run("gc b").expect(0);
    site.run("wait docs").expect(0);
    assert_eq!(site.files("b"), "a b");
}

#[test]
fn moved_source_ends_the_process_and_keeps_the_backup() {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    let mut source = site.start_backup(RUN);
    // The write starts a run.
    site.shell("mv docs elsewhere; mkdir docs; echo 2 | tee docs/stray elsewhere/a");
    assert_eq!(source.wait_for_exit().code(), Some(6));
    assert_eq!(site.files("host/docs"), "a");
}
