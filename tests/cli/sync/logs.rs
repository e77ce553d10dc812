//! Tests peers whose event log is incomplete, damaged, restored from a backup or copied. Also tests relaying through a third peer.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::Command;

use super::{Folder, save, sync, texts};
use crate::common::{eventually, run};

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn log_of(root: &Path) -> File {
    File::options().read(true).append(true).open(root.join(".sync/events.jsonl")).unwrap()
}

#[test]
fn peer_recovers_from_incomplete_record_in_event_log() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    save(&a, &[("a", "1"), ("b", "1")]);
    let (first, mut second) = folder.start_two();
    folder.agree_on(&[("a", "1"), ("b", "1")]);
    save(&b, &[("b", "2")]);
    folder.agree_on(&[("a", "1"), ("b", "2")]);

    // Append an incomplete record to the event log of peer 1, as a crash during a write would.
    second.process.kill();
    log_of(&b).write_all(br#"{"author":"12"#).unwrap();
    save(&b, &[("a", "3")]);
    let mut second = folder.start(1, &[&first]);
    assert_eq!(second.process.out.event("cut")["event"], "cut");
    folder.agree_on(&[("a", "3"), ("b", "2")]);

    // Truncate the last record in peer 1's event log. Peer 0 has already received that event, so only peer 1 loses it.
    second.process.kill();
    let log = log_of(&b);
    log.set_len(log.metadata().unwrap().len() - 10).unwrap();
    save(&b, &[("b", "4")]);
    let mut second = folder.start(1, &[&first]);
    folder.agree_on(&[("a", "3"), ("b", "4")]);
    save(&b, &[("a", "5")]);
    folder.agree_on(&[("a", "5"), ("b", "4")]);

    second.stop();
    let path = b.join(".sync/events.jsonl");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replacen("\"seq\":", "\"sEq\":", 1)).unwrap();
    run(folder.command(1, &[&first], "run")).expect(6).expect_stderr(&["line 1 of the log", "is damaged"]);
    assert_eq!(texts(&super::tree(&a)).len(), 2);
}

#[test]
fn restoring_old_backup_does_not_undo_later_changes() {
    // The three cases restore the whole directory, only `.sync`, or only the event log.
    for restored in ["", ".sync", ".sync/events.jsonl"] {
        let folder = Folder::of(2);
        let a = folder.dir(0);
        let b = folder.dir(1);
        let backup = folder.home.path().join("backup");
        save(&a, &[("gone", "1"), ("changed", "1"), ("same", "1")]);
        let (first, mut second) = folder.start_two();
        folder.agree_on(&[("changed", "1"), ("gone", "1"), ("same", "1")]);
        second.stop();
        copy(&b, &backup);
        let mut second = folder.start(1, &[&first]);
        fs::remove_file(b.join("gone")).unwrap();
        save(&b, &[("changed", "2"), ("new", "2")]);
        folder.agree_on(&[("changed", "2"), ("new", "2"), ("same", "1")]);
        second.stop();
        let old = backup.join(restored);
        let new = b.join(restored);
        if old.is_dir() {
            fs::remove_dir_all(&new).unwrap();
        } else {
            fs::remove_file(&new).unwrap();
        }
        copy(&old, &new);
        save(&b, &[("later", "3")]);
        let _second = folder.start(1, &[&first]);
        let all = folder.agree(&format!("both to go on after {restored:?} was restored"), |tree| {
            let texts = texts(tree);
            [("changed", "2"), ("new", "2"), ("same", "1"), ("later", "3")]
                .iter()
                .all(|(path, text)| texts.get(*path).is_some_and(|is| is == text))
        });
        assert_eq!(texts(&all).len(), 4, "{restored:?}: {all:#?}");
    }
}

#[test]
fn no_change_is_lost_if_peer_directory_is_cloned() {
    let mut folder = Folder::of(2);
    let a = folder.dir(0);
    let b = folder.dir(1);
    let clone = folder.dir(2);
    save(&a, &[("a", "1"), ("b", "1"), ("c", "1")]);
    let (first, mut second) = folder.start_two();
    folder.agree_on(&[("a", "1"), ("b", "1"), ("c", "1")]);
    second.stop();
    copy(&b, &clone);
    // Start a peer in the copied directory, and later a peer in the original directory. Both peers have the same private key.
    save(&clone, &[("a", "of the copy")]);
    let mut third = folder.start(2, &[&first]);
    eventually("the copy's change", || match fs::read_to_string(a.join("a")) {
        Ok(text) if text == "of the copy" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    third.stop();
    save(&b, &[("b", "of the original")]);
    let _second = folder.start(1, &[&first]);
    folder.agree_on(&[("a", "of the copy"), ("b", "of the original"), ("c", "1")]);
    // With a new id, the copy becomes a third peer.
    let id = sync(&["init", "--new-id", clone.to_str().unwrap()]).expect(0).stdout.trim().to_owned();
    sync(&["trust", a.to_str().unwrap(), &id]).expect(0);
    folder.ids.push(id);
    save(&clone, &[("c", "of the copy")]);
    let _third = folder.start(2, &[&first]);
    folder.agree_on(&[("a", "of the copy"), ("b", "of the original"), ("c", "of the copy")]);
}

#[test]
fn changes_are_relayed_through_intermediate_peer() {
    let folder = Folder::of(3);
    let large = "large ".repeat(100_000);
    save(&folder.dir(0), &[("a", "0"), ("large", &large)]);
    save(&folder.dir(2), &[("c", "2"), ("d/c", "2")]);
    {
        let mut middle = folder.start(1, &[]);
        let ends = [folder.start(0, &[&middle]), folder.start(2, &[&middle])];
        folder.agree("all have all", |tree| texts(tree).len() == 4);
        middle.stop();
        for mut end in ends {
            end.stop();
        }
    }
    // Peers 0 and 2 change the same file while peer 1, which connects them, is stopped.
    {
        let _ends = [folder.start(0, &[]), folder.start(2, &[])];
        save(&folder.dir(0), &[("a", "of one end")]);
        save(&folder.dir(2), &[("a", "of the other end")]);
        fs::rename(folder.dir(2).join("large"), folder.dir(2).join("d/large")).unwrap();
    }
    let middle = folder.start(1, &[]);
    let _ends = [folder.start(0, &[&middle]), folder.start(2, &[&middle])];
    let all = folder.agree("all have both", |tree| {
        let texts: Vec<_> = texts(tree).into_values().collect();
        ["of one end", "of the other end"].iter().all(|text| texts.iter().any(|is| is == text))
            && tree.contains_key("d/large")
    });
    assert_eq!(texts(&all).len(), 5, "{all:#?}");
}
