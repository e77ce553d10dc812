//! The `.sync` directories of `sync-peer`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{edit, in_dir, json_lines, sample_text, unpack};
use crate::common::mount::Mount;
use crate::common::{Server, run, sync_peer};

#[test]
fn sync_peers_keep_files_history_and_trust() {
    assert_peers_open("sync-peer", "both.sync-conflict-992a2a73-dcc0506");
    assert_peers_open("0.2.0/peers", "both.sync-conflict-992a2a73-3289e42");
    assert_peers_open("0.3.0/peers", "both.sync-conflict-992a2a73-367a9cf");
}

fn assert_peers_open(sample: &str, conflict_copy: &str) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack(sample, dir);
    let sync = |arguments: &[&str]| run(in_dir(sync_peer(), dir, arguments)).expect(0);
    let start = |peer: &str, more: &[&str]| {
        let arguments = ["run", peer, "--json", "--no-discovery", "--listen", "127.0.0.1:0", "--keep", "36500d"];
        Server::start(in_dir(sync_peer(), dir, &[&arguments, more].concat()))
    };
    let ada = start("ada", &[]);
    let _ben = start("ben", &["--peer", &ada.addr.to_string()]);
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
    let history = json_lines(&sample_text(sample, "log.jsonl"));
    // Each peer lists concurrent changes in its own order.
    let facts = |log: &[Value]| -> BTreeSet<_> {
        let fields = ["id", "time", "device", "what", "path", "bytes"];
        log.iter().map(|change| fields.map(|field| change[field].to_string())).collect()
    };
    for peer in ["ada", "ben"] {
        sync(&["wait", peer]);
        sync(&["verify", peer]);
        assert_eq!(facts(&json_lines(&sync(&["log", peer, "--json"]).stdout)), facts(&history), "{peer}");
        let files = ["edited", "both", conflict_copy, "link"];
        assert_eq!(
            files.map(|file| text(&format!("{peer}/{file}"))),
            ["second\n", "by ben\n", "by ada\n", "grün ☕\n"]
        );
        assert!(dir.join(peer).join("empty").is_dir() && !dir.join(peer).join("gone").exists());
        assert_eq!(dir.join(peer).join("deep/tea").metadata().unwrap().permissions().mode() & 0o777, 0o755);
    }
    // Only ada has stored these old versions, so ben must fetch them.
    for (file, old) in [("edited", "first\n"), ("gone", "deleted\n")] {
        let first = history.iter().find(|change| change["path"] == file).unwrap();
        sync(&["restore", "ben", file, "--at", first["id"].as_str().unwrap()]);
        sync(&["wait", "ben"]);
        assert_eq!([text(&format!("ada/{file}")), text(&format!("ben/{file}"))], [old, old]);
    }
}

#[test]
fn sync_peer_opens_compressed_log_checkpoint_and_chunks() {
    assert_packed_peer_opens("0.2.0/packed");
    assert_packed_peer_opens("0.3.0/packed");
}

fn assert_packed_peer_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack(sample, dir);
    let sync = |arguments: &[&str]| run(in_dir(sync_peer(), dir, arguments)).expect(0).stdout;
    let arguments = ["run", "ada", "--json", "--no-discovery", "--listen", "127.0.0.1:0", "--keep", "36500d"];
    let mut ada = Server::start(in_dir(sync_peer(), dir, &[&arguments[..], &["--copies", "always"]].concat()));
    ada.process.out.line_with(r#""event":"idle""#);
    sync(&["verify", "ada"]);
    assert!(ada.stop().success());

    let log = json_lines(&sync(&["log", "ada", "--json"]));
    let ids: BTreeSet<_> = log.iter().map(|change| format!("{}\n", change["id"].as_str().unwrap())).collect();
    let hash: String = Sha256::digest(String::from_iter(ids)).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hash, sample_text(sample, "log.sha256").trim_end(), "no event is lost or added");

    // `gone` is stored whole, and the first `large` as chunks. The edit of the ignored `later.tmp` was never published.
    let created = |path: &str| log.iter().position(|change| change["path"] == path).unwrap();
    let all_created = &log[created("large").max(created("later.tmp"))];
    sync(&["checkout", "ada", "past", "--at", all_created["id"].as_str().unwrap()]);
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
    assert!(text("past/gone") == "gone\n".repeat(20_000) && text("past/large") == "first\n".repeat(500_000));
    assert!(text("ada/large") == text("past/large") + "tail\n");
    assert_eq!([text("past/later.tmp"), text("ada/later.tmp")], ["shared\n", "private\n"]);

    // Only the stored copy has the old content of a file that the user overwrites.
    fs::write(dir.join("ada/tail"), "changed\n").unwrap();
    sync(&["checkout", "ada", "present", "--at", log.last().unwrap()["id"].as_str().unwrap()]);
    assert_eq!(text("present/tail"), "last\n");
}

#[test]
fn sync_peer_keeps_mirror_role_limits_and_rules() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack_pair("0.3.0/mirror", "mirror", dir);
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();

    // The command has neither the mirror's `--receive-only` nor its longer `--keep`.
    fs::write(dir.join("source/new"), "new\n").unwrap();
    fs::write(dir.join("mirror/note"), "another edit\n").unwrap();
    run(in_dir(sync_peer(), dir, &["once", "source", "--with", "mirror", "--keep", "1s"])).expect(0);
    assert_eq!(["source/note", "mirror/new", "mirror/notes.own"].map(text), ["first\n", "new\n", "private\n"]);
    assert!(!dir.join("mirror/main.o").exists() && !dir.join("source/notes.own").exists());
    let reverted = &json_lines(&text("mirror/.sync/reverted.jsonl"))[0];
    assert_eq!(text(&format!("mirror/{}", reverted["kept"].as_str().unwrap())), "local edit\n");
}

#[test]
fn sync_peer_refuses_known_place_without_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack_pair("0.3.0/mirror", "mirror", dir);
    fs::rename(dir.join("mirror"), dir.join("unmounted")).unwrap();
    let refusal = run(in_dir(sync_peer(), dir, &["once", "source", "--with", "mirror"])).expect(5).stderr;
    assert!(refusal.contains("was synchronised before"), "{refusal}");
}

#[test]
fn sync_peer_keeps_backup_roles_pinned_rules_and_old_versions() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack_pair("0.4.0/backup", "backup", dir);
    let sync = |words: &str| run(in_dir(sync_peer(), dir, &words.split(' ').collect::<Vec<_>>()));
    let text = |path: &str| fs::read_to_string(dir.join(path)).unwrap();
    assert_eq!(sync("status source --json").expect(0).json()["trusts"][0]["backup"], true);
    sync("once source --with backup").expect(2).expect_stderr(&["is a backup"]);

    sync("gc source").expect(1).expect_stderr(&["gc in the backup"]);
    let log = sync("log source --json").expect(0).stdout;
    assert!(log.contains("gone") && !log.contains("notes.own"), "{log}");

    fs::write(dir.join("source/new"), "new\n").unwrap();
    sync("once source --with backup --send-only --keep 36500d --ignore *.own").expect(0);
    sync("restore old gone --with backup").expect(0);
    sync("restore old note --reverted --with backup").expect(0);
    assert_eq!(["backup/new", "old/gone", "old/note"].map(text), ["new\n", "deleted\n", "local edit\n"]);
}

#[test]
fn sync_peer_keeps_limits_runs_and_rules_on_standby() {
    assert_runs_open("0.5.0/runs");
    assert_runs_open("0.6.0/runs");
}

fn assert_runs_open(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack_pair(sample, "backup", dir);
    let sync = |words: &str| run(in_dir(sync_peer(), dir, &words.split(' ').collect::<Vec<_>>())).expect(0);
    let runs = json_lines(&sync("runs backup --json").stdout);
    assert_eq!(runs.len(), 2);
    sync(&format!("restore old . --with backup --at {}", runs[0]["time"].as_str().unwrap()));
    assert_eq!(fs::read_to_string(dir.join("old/note")).unwrap(), "first\n");
    sync("once source --with backup --send-only");
    assert_eq!(sync("status backup --json").json()["backups"][0]["keep_seconds"], 36_500 * 86_400_u64);
    assert!(!dir.join("backup/notes.own").exists());
}

#[test]
fn sync_peer_keeps_mark_of_a_cut_run_and_identity_of_the_source() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack("0.6.0/marked", dir);
    edit(&dir.join("backup/.sync/peers.jsonl"), "PLACE", &format!("another-host:{}", dir.display()));
    let sync = |words: &str| run(in_dir(sync_peer(), dir, &words.split(' ').collect::<Vec<_>>())).expect(0);
    sync("restore old . --with backup").expect_stderr(&["a later one was cut"]);
    assert_eq!(fs::read_to_string(dir.join("old/note")).unwrap(), "first\n");
    // Without the identity, another host would need --prefer here.
    fs::write(dir.join("source/note"), "second\n").unwrap();
    sync("once source --with backup --send-only");
}

#[test]
fn sync_peer_keeps_mode_explicit_size_and_vanished_files_of_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.8.0/closed", dir);
    succeed(dir, "gc backup");
    assert_eq!(dir.join("backup").metadata().unwrap().permissions().mode() & 0o777, 0o750);
    assert_eq!(json_lines(&succeed(dir, "status backup --json"))[0]["backups"][0]["max_size_bytes"], 10_u64 << 30);
    assert_eq!(json_lines(&succeed(dir, "runs backup --json"))[0]["vanished"][0], "large");
}

#[test]
fn sync_peer_restores_stand_ins_only_by_their_names() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack("0.6.0/stale", dir);
    succeed(dir, "gc backup --keep 0s --force");
    let runs = json_lines(&succeed(dir, "runs backup --json"));
    assert_eq!(field_of_each(&runs, "kept"), [false, true]);
    let time = runs[1]["time"].as_str().unwrap();
    succeed(dir, "restore last . --with backup");
    succeed(dir, &format!("restore then . --with backup --at {time}"));
    succeed(dir, &format!("checkout backup past --at {time}"));
    let differs = |from: &str| run(in_dir(Command::new("diff"), dir, &["-r", "source", from])).stdout;
    assert_eq!(["last", "then", "past"].map(differs), [""; 3]);
    assert_eq!(succeed(dir, "restore part spool --with backup"), "spool\nspool/waiting\n");

    succeed(dir, "restore named notes.db-wal --with backup");
    succeed(dir, &format!("restore named spool/sent --with backup --at {time}"));
    for file in ["notes.db-wal", "spool/sent/letter"] {
        assert_eq!(fs::read_to_string(dir.join("named").join(file)).unwrap(), format!("first {file}\n"));
    }
    succeed(dir, "verify backup");

    // The run does not expire with its stand-ins.
    set_place([dir.join("backup")], dir);
    succeed(dir, "once source --with backup --send-only");
    succeed(dir, "gc backup --keep 0s --force");
    assert_eq!(field_of_each(&json_lines(&succeed(dir, "runs backup --json")), "kept"), [false, true, true]);
    run(in_dir(sync_peer(), dir, &["restore", "gone", "notes.db-wal", "--with", "backup"])).expect(1);
}

#[test]
fn sync_peer_keeps_incomplete_run_and_pending_forget_of_a_link() {
    assert_link_opens("0.5.0/linked");
    assert_link_opens("0.6.0/linked");
}

fn assert_link_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().canonicalize().unwrap();
    unpack(sample, dir);
    let link = fs::read_dir(dir.join("netbelt/sync-peer")).unwrap().next().unwrap().unwrap().path();
    let bytes = format!("{:?}", dir.as_os_str().as_encoded_bytes());
    edit(&link.join(".sync/link.json"), "WORK", bytes.trim_matches(['[', ']']));
    set_place([link, dir.join("backup")], dir);
    let sync = |words: &str| run(in_dir(sync_peer(), dir, &words.split(' ').collect::<Vec<_>>())).expect(0);
    let runs = json_lines(&sync("runs source --json").stdout);
    assert_eq!(runs.len(), 2);
    sync(&format!("restore old note --with backup --at {}", runs[1]["time"].as_str().unwrap()));
    assert_eq!(fs::read_to_string(dir.join("old/note")).unwrap(), "first\n");
    let find_secret = || run(in_dir(Command::new("grep"), dir, &["-rl", "secret", "backup"]));
    find_secret().expect(0);
    sync("once source --with backup --send-only");
    find_secret().expect(1);
}

#[test]
fn sync_peer_restores_only_received_files_of_incomplete_and_partial_runs() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.5.0/partial", dir);
    let runs = json_lines(&succeed(dir, "runs backup --json"));
    assert_eq!(field_of_each(&runs, "complete"), [true, false, false]);
    assert_eq!(field_of_each(&runs, "kept"), [true, true, false]);
    for (old, run) in [("incomplete", &runs[1]), ("partial", &runs[2])] {
        succeed(dir, &format!("restore {old} . --with backup --at {}", run["time"].as_str().unwrap()));
        let names: Vec<_> = fs::read_dir(dir.join(old)).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(names, ["note"]);
    }
}

#[test]
fn sync_peer_spares_the_state_before_continuous_runs_and_misses_no_ignored_file() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.5.0/continuous", dir);
    let are_kept = || field_of_each(&json_lines(&succeed(dir, "runs backup --json")), "kept");
    assert_eq!(are_kept(), [true; 5], "no run needs a version of notes.own");

    // Only the runs of the last day count, so they move into the next century.
    edit(&dir.join("backup/.sync/runs.jsonl"), r#"{"time":"20"#, r#"{"time":"21"#);
    succeed(dir, "gc backup --max-size 1 --force");
    assert_eq!(are_kept(), [true, true, false, true, true]);
}

#[test]
fn sync_peer_restores_by_the_log_after_unreported_run() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    unpack("0.5.0/unreported", dir);
    let runs = json_lines(&succeed(dir, "runs backup --json"));
    assert_eq!(runs.len(), 1);
    for (at, text) in [(runs[0]["time"].as_str().unwrap(), "first\n"), ("2100-01-01T00:00:00Z", "second\n")] {
        let old = text.trim_end();
        succeed(dir, &format!("restore {old} note --with backup --at {at}"));
        assert_eq!(fs::read_to_string(dir.join(old).join("note")).unwrap(), text);
    }
}

#[test]
fn sync_peer_replaces_unknown_limits_only_after_their_grace_period() {
    for (century, keep_seconds) in [(21, None), (19, Some(30 * 86_400))] {
        let dir = tempfile::tempdir().unwrap();
        let dir = &dir.path().canonicalize().unwrap();
        unpack_pair("0.5.0/upgraded", "backup", dir);
        edit(&dir.join("backup/.sync/limits.json"), r#""since":"20"#, &format!(r#""since":"{century}"#));
        succeed(dir, "once source --with backup --send-only --ignore *.own");
        let status = &json_lines(&succeed(dir, "status backup --json"))[0];
        assert_eq!(status["backups"][0]["keep_seconds"].as_u64(), keep_seconds);
    }
}

/// Only its witness shows that ada is a copy, which must get `kept` back. ben is none, and must publish its deletion.
#[test]
fn sync_peer_recognises_repeated_restore_by_stored_witness() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let Some(_probe) = Mount::without_birth_times(&dir.join("probe")) else { return };
    unpack("0.5.0/witness", dir);
    let script = r#"mkdir disk; mount -t ext4 -o loop image disk >&2; trap 'umount disk' EXIT
        rm disk/ben/obsolete; "$0" once disk/ada --with disk/ben >&2; ls disk/ada"#;
    let arguments = ["-m", "sh", "-ec", script, env!("CARGO_BIN_EXE_sync-peer")];
    assert_eq!(run(in_dir(Command::new("unshare"), dir, &arguments)).expect(0).stdout, "kept\nother\n");
}

/// A directory that counted as a copy would not publish the deletion.
#[test]
fn sync_peer_recognises_stored_exfat_volume() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let Some(_probe) = Mount::exfat(&dir.join("probe")) else { return };
    unpack("0.4.0/exfat", dir);
    let script = r#"mkdir disk; mount -t exfat-fuse -o loop image disk >&2; trap 'umount disk' EXIT
        rm disk/ben/obsolete; "$0" once disk/ada --with disk/ben >&2; ls disk/ada"#;
    let arguments = ["-m", "sh", "-ec", script, env!("CARGO_BIN_EXE_sync-peer")];
    assert_eq!(run(in_dir(Command::new("unshare"), dir, &arguments)).expect(0).stdout, "kept\n");
}

/// Runs `sync-peer`, and returns its stdout.
#[track_caller]
fn succeed(dir: &Path, words: &str) -> String {
    run(in_dir(sync_peer(), dir, &words.split(' ').collect::<Vec<_>>())).expect(0).stdout
}

fn field_of_each(runs: &[Value], field: &str) -> Vec<Value> {
    runs.iter().map(|run| run[field].clone()).collect()
}

fn unpack_pair(sample: &str, target: &str, dir: &Path) {
    unpack(sample, dir);
    set_place([dir.join("source"), dir.join(target)], dir);
}

fn set_place(peers: impl IntoIterator<Item = PathBuf>, dir: &Path) {
    let place = format!("{}:{}", netbelt_os::machine::host_name(), dir.display());
    for peer in peers {
        edit(&peer.join(".sync/peers.jsonl"), "PLACE", &place);
    }
}

#[test]
fn sync_peer_restores_stored_attributes() {
    use std::os::unix::fs::MetadataExt;

    let dir = tempfile::tempdir().unwrap();
    unpack("0.8.0/attributes", dir.path());
    succeed(dir.path(), "verify backup");
    succeed(dir.path(), "restore out . --with backup --owners ids");
    let [data, link, drop] =
        ["data", "drop/link", "drop"].map(|path| dir.path().join("out").join(path).metadata().unwrap());
    assert_eq!((data.ino(), drop.mode() & 0o7777), (link.ino(), 0o1777));
    assert_eq!((data.uid(), data.gid()) == (4242, 4343), rustix::process::geteuid().is_root());
}

#[test]
fn sync_peer_narrows_the_modes_of_stored_nfs4_acls_and_unread_attributes() {
    let dir = tempfile::tempdir().unwrap();
    unpack("0.9.0/acls", dir.path());
    succeed(dir.path(), "verify backup");
    let is_root = rustix::process::geteuid().is_root();
    let restore = in_dir(sync_peer(), dir.path(), &["restore", "out", ".", "--with", "backup", "--owners", "ids"]);
    run(restore).expect(is_root.into()).expect_stderr(&["its rights of shared", "extended attributes of unread"]);
    let mode = |name| dir.path().join("out").join(name).metadata().unwrap().permissions().mode() & 0o777;
    // Only root can give them the group.
    assert_eq!(["plain", "shared", "unread"].map(mode), if is_root { [0o660, 0o640, 0o600] } else { [0o600; 3] });
}
