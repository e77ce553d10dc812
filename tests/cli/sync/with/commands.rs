//! The commands that name a source or a backup.

use super::*;

impl Site {
    /// Backs up two versions of `docs/a`, and one of `docs/d/b`.
    fn with_two_runs(target: &str) -> Self {
        let site = Self::new();
        site.shell("mkdir -p docs/d; echo one >docs/a; echo b >docs/d/b; echo '*.o' >docs/.syncignore");
        for change in ["", "echo second >>docs/a"] {
            site.shell(change);
            site.run(&format!("once docs --with {target} --send-only")).expect(0);
        }
        site
    }
}

#[test]
fn source_reads_the_history_in_its_local_backup() {
    let site = Site::with_two_runs("b");
    let first = site.runs("docs", 0).remove(0);
    for (command, rest) in [("log", "a"), ("blame", "a"), ("why", "a"), ("ls", ""), ("diff", &first), ("verify", "")] {
        let [source, backup] = ["docs", "b"].map(|dir| site.run(&format!("{command} {dir} {rest}")).expect(0).stdout);
        assert!(source == backup && !source.is_empty(), "{command}: {source}{backup}");
    }
    assert_eq!(site.run("ls docs --remote b").expect(0).stdout, site.run("ls b").stdout);
    site.run(&format!("checkout docs out --at {first}")).expect(0);
    assert_eq!(site.shell("cat out/a"), "one");
    for dir in ["docs", "b"] {
        assert_eq!(site.run(&format!("conflicts {dir}")).expect(0).stdout, "");
        site.run(&format!("log {dir} a --trace")).expect(2);
    }
    assert_eq!(site.run("gc docs --keep 0s --json").json()["contents"], 1);
    site.shell("mv b unmounted");
    site.run("log docs").expect(6).expect_stderr(&["mount its disk"]);
}

#[test]
fn source_prints_a_working_command_for_its_remote_backup() {
    let site = Site::with_two_runs("ada@web:~/my-docs");
    site.shell("echo 1 >\"docs/it's\"");
    site.run("once docs --with ada@web:~/my-docs --send-only").expect(0);
    for (line, expected) in
        [("log docs it's", "it's"), ("blame docs a", "second"), ("gc docs", "removed"), ("checkout docs out", "3")]
    {
        let refusal = site.run(line).expect(2).stderr;
        let command = refusal.lines().last().unwrap();
        let printed = site.shell(&format!("PATH=$PWD:$PWD/host/bin:$PATH; {command}; ls out 2>/dev/null | wc -l"));
        assert!(printed.contains(expected), "{command}: {printed}");
    }
    assert!(site.run("ls docs d").expect(0).stdout.contains("d/b"));
    site.run("verify docs").expect(0);
    site.set_ssh("exit 255");
    assert!(site.run("why docs x.o").expect(0).stdout.contains("ignored here by the rule '*.o'"));
}

#[test]
fn restore_on_a_source_undoes_the_last_change_whether_or_not_it_is_backed_up() {
    let site = Site::with_two_runs("web:docs");
    for (change, expected) in [("echo unsaved >docs/a", "one second"), ("rm docs/a", "one second"), ("", "one")] {
        site.shell(change);
        site.run("restore docs a").expect(0);
        assert_eq!(site.shell("cat docs/a"), expected, "{change}");
    }
    site.run("restore docs none").expect(1);
}

#[test]
fn status_counts_the_files_and_the_changes_without_a_log() {
    let site = Site::with_two_runs("b");
    site.back_up("--keep-monthly 6");
    site.shell("echo 1 >docs/new; echo 1 >docs/ignored.o; rm b/d/b");
    let numbers = |dir: &str| {
        let status = site.run(&format!("status {dir} --json")).json();
        [&status["files"], &status["bytes"], &status["left"]["files"]].map(|number| number.as_u64().unwrap())
    };
    assert_eq!([numbers("docs"), numbers("b")], [[4, 19, 1], [3, 17, 1]]);
    assert_eq!(site.run("status b --json").json()["backups"][0]["keep_monthly"], 6);
    assert!(site.run("status b").stdout.contains("--keep-monthly 6"));
}

#[test]
fn forget_names_the_ignored_original_and_a_copy() {
    let site = Site::new();
    site.shell("mkdir docs; echo secret | tee docs/key docs/copy");
    site.back_up("");
    site.shell("echo key >docs/.syncignore");
    assert_eq!(
        site.run("forget docs key").expect(0).stdout,
        "key\nkey stays in this directory, because it is ignored\ncopy has the same content as a forgotten file, and keeps it\n"
    );
}

#[test]
fn backup_inside_its_source_is_neither_counted_nor_deleted() {
    let site = Site::with_two_runs("docs/d/backup");
    assert_eq!(site.run("status docs --json").json()["files"], 3);
    site.run("forget docs d").expect(0);
    assert_eq!(site.shell("ls docs/d"), "backup");
    site.run("verify docs").expect(0);
}

#[test]
fn forget_of_a_deleted_file_waits_for_a_host_that_is_down() {
    let site = Site::with_two_runs("web:docs");
    site.shell("rm docs/a");
    site.run("forget docs typo").expect(1);
    site.set_ssh("exit 255");
    site.run("forget docs a").expect(0).expect_stderr(&["cannot reach web:docs"]);
    site.set_ssh(SSH);
    site.run("once docs --with web:docs --send-only").expect(0);
    assert_eq!(site.shell("grep -rlx -e one -e second host/docs || :"), "");
}

#[test]
fn backup_refuses_what_would_give_it_a_second_writer() {
    let site = Site::with_two_runs("b");
    let source = site.run("id docs").stdout;
    for (line, code, way_out) in [
        (&*format!("untrust b {source}"), 2, "restore NEW-DIR . --with b"),
        (&format!("trust b {source}"), 2, "rsync -aH"),
        ("pair b", 2, "rsync -aH"),
        ("run b --receive-only", 2, "rsync -aH"),
        ("once b --with copy --send-only", 2, "rsync -aH"),
        ("once mirror --with b --receive-only", 5, "rsync -aH"),
        ("forget b a", 1, "only receives"),
        ("restore b a", 1, "restore OTHER-DIR"),
    ] {
        site.run(line).expect(code).expect_stderr(&[way_out]);
    }
    site.run("verify b").expect(0);
}
