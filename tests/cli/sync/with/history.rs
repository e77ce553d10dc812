//! `log`, `diff`, `blame`, `why`, `ls` and `checkout` in a backup.

use serde_json::Value;

use super::*;

/// Makes a run of `docs` after each script.
fn nights(scripts: &[&str]) -> Site {
    let site = Site::new();
    site.shell("mkdir docs");
    for script in scripts {
        site.shell(&format!("cd docs; {script}"));
        site.back_up("");
    }
    site
}

#[track_caller]
fn events(site: &Site, line: &str) -> Vec<Value> {
    let lines = site.run(&format!("{line} --json")).expect(0).stdout;
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the `fields` of each event, separated by spaces.
fn columns(events: &[Value], fields: &[&str]) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    events.iter().map(|event| Vec::from_iter(fields.iter().map(|field| text(&event[field]))).join(" ")).collect()
}

#[test]
fn log_and_why_give_a_change_the_time_and_id_of_its_run() {
    let site =
        nights(&["mkdir d; echo 1 >d/a; echo 1 >b", "touch d", "echo 22 >d/a; rm b; ln -s a d/link; mkfifo pipe"]);
    let log = events(&site, "log b");
    let first = ["saved b 2", "made d null", "saved d/a 2"];
    let third = ["deleted b null", "saved d/a 3", "linked d/link null", "special pipe null"];
    assert_eq!(columns(&log, &["what", "path", "bytes"]), [&first[..], &third].concat());
    let starts = site.runs("b", 0);
    assert_eq!(columns(&events(&site, "log b d/a"), &["time"]), [starts[0].as_str(), &starts[2]]);
    assert_eq!(events(&site, "why b b")[0]["winner"], log[3]["id"]);
    assert_eq!(events(&site, "why b d")[0]["winner"], log[0]["id"]);
    site.run("log b none").expect(1);
    site.run("why b none").expect(1);
}

#[test]
fn diff_names_renames_and_changed_lines() {
    let site = nights(&["echo 1 >a; echo 2 >b; echo 3 >c", "mv a moved; echo 4 >>b; chmod 600 c"]);
    let first = &site.runs("b", 0)[0];
    let diff = events(&site, &format!("diff b {first}"));
    assert_eq!(columns(&diff, &["what", "path", "from"]), ["changed b null", "touched c null", "renamed moved a"]);
    assert!(site.run(&format!("diff b {first} --patch")).expect(0).stdout.contains("\n 2\n+4\n"));
    assert_eq!(columns(&events(&site, &format!("diff b 2001-01-01 {first}")), &["what"]), ["added"; 3]);
}

#[test]
fn blame_follows_a_rename_and_marks_the_lines_of_expired_runs() {
    let site = nights(&["echo 1 >a", "mv a b", "echo 2 >>b"]);
    let starts = site.runs("b", 0);
    let blame = |fields| columns(&events(&site, "blame b b"), fields);
    assert_eq!(blame(&["time"]), [starts[0].as_str(), &starts[2]]);
    assert_eq!(blame(&["or_before"]), ["false"; 2]);
    site.run("gc b --keep 0s").expect(0);
    assert_eq!(blame(&["or_before"]), ["true"; 2]);
}

#[test]
fn ls_and_checkout_take_the_id_of_a_run() {
    let site = nights(&["mkdir d; echo old >d/a", "echo new >d/a; mkfifo d/pipe"]);
    let id = columns(&events(&site, "log b"), &["id"]).remove(0);
    assert_eq!(columns(&events(&site, "ls b d"), &["path", "type"]), ["d/a file", "d/pipe fifo"]);
    assert_eq!(columns(&events(&site, &format!("ls b --at {id:.8}")), &["path"]), ["d", "d/a"]);
    site.run(&format!("checkout b past --at {id:.8}")).expect(0);
    assert!(site.run("checkout b present").expect(1).stdout.contains("d/pipe: it is a special file"));
    assert_eq!(site.shell("cat past/d/a present/d/a"), "old new");
}
