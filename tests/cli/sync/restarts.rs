//! Tests of stops, of backups, and of settings that outlast a process.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use super::{Folder, save, sync, texts, tree};
use crate::common::run;

/// `.sync/boot` makes the start after a reboot recover from a power failure.
#[test]
fn hangup_termination_and_end_of_once_are_orderly_stops() {
    let folder = Folder::of(2);
    let first = folder.start(0, &[]);
    let boot = folder.dir(1).join(".sync/boot");
    for (signal, code) in [("HUP", None), ("TERM", Some(0))] {
        let mut second = folder.start(1, &[&first]);
        assert!(boot.exists());
        second.process.signal(signal);
        assert_eq!((second.process.wait_for_exit().code(), boot.exists()), (code, false), "{signal}");
    }
    run(folder.command(1, &[&first], "once")).expect(0);
    assert!(!boot.exists());
}

#[test]
fn backup_that_is_copied_over_the_directory_catches_up() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let backup = folder.home.path().join("backup");
    let then = SystemTime::UNIX_EPOCH + Duration::from_secs(1_400_000_000);
    save(&a, &[("letter", "old"), ("deleted", "old"), ("photo", "jpeg")]);
    File::open(a.join("photo")).unwrap().set_modified(then).unwrap();
    let first = folder.start(0, &[]);
    run(folder.command(1, &[&first], "once")).expect(0);
    assert!(Command::new("cp").arg("-a").args([&b, &backup]).status().unwrap().success());
    save(&a, &[("letter", "newer")]);
    fs::remove_file(a.join("deleted")).unwrap();
    run(folder.command(1, &[&first], "once")).expect(0);
    assert!(Command::new("cp").arg("-r").args([&backup.join("."), &b]).status().unwrap().success());
    run(folder.command(1, &[&first], "once")).expect(0);
    folder.agree_on(&[("letter", "newer"), ("photo", "jpeg")]);
    assert_eq!(fs::metadata(a.join("photo")).unwrap().modified().unwrap(), then);
}

#[test]
fn mirror_publishes_nothing_until_it_runs_without_the_option() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("a", "theirs")]);
    let first = folder.start(0, &[]);
    let mirror = || {
        let mut command = folder.command(1, &[&first], "once");
        command.arg("--receive-only");
        run(command).expect(0);
    };
    mirror();
    save(&b, &[("a", "ours"), ("b", "new")]);
    sync(&["gc", b.to_str().unwrap()]).expect(0); // scans the directory
    mirror();
    folder.agree_on(&[("a", "theirs")]);
    let text = |line| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        format!(
            "{}={}",
            line["path"].as_str().unwrap(),
            fs::read_to_string(b.join(line["kept"].as_str().unwrap())).unwrap()
        )
    };
    let list = fs::read_to_string(b.join(".sync/reverted.jsonl")).unwrap();
    let mut kept: Vec<_> = list.lines().map(text).collect();
    kept.sort();
    assert_eq!(kept, ["a=ours", "b=new"]);
    let is_mirror = |dir: &Path| sync(&["status", dir.to_str().unwrap()]).expect(0).stdout.contains("receives only");
    assert_eq!((is_mirror(&a), is_mirror(&b)), (false, true));
    save(&b, &[("a", "ours")]);
    run(folder.command(1, &[&first], "once")).expect(2).expect_stderr(&["is a mirror", "--end-mirror"]);
    assert_eq!(texts(&tree(&a))["a"], "theirs");
    let mut end = folder.command(1, &[&first], "once");
    end.arg("--end-mirror");
    run(end).expect(0);
    assert!(!is_mirror(&b));
    assert_eq!(texts(&tree(&a))["a"], "ours");
}
