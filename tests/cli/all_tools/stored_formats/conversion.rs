//! The conversion of `sync-peer`'s backups from format 1, and a sample of format 2.

use std::collections::BTreeMap;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{assert_matches, fs};

use serde_json::Value;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::{edit, in_dir, json_lines, unpack};
use crate::common::mount::Mount;
use crate::common::system::{can_show_proc, has_linux, with_proc};
use crate::common::{ProcessResult, has, inside, run, skip, sync_peer};

const NIGHTS: &str = "0.8.0/nights";
const NIGHT: &str = "once source --with backup --send-only --quiet";

/// An unpacked sample, whose backup is in `backup`.
struct Sample {
    dir: PathBuf,
    _temporary: TempDir,
}

/// What `restore` makes of a run.
#[derive(Debug, PartialEq)]
struct Restored {
    code: Option<i32>,
    paths: BTreeMap<PathBuf, String>,
}

impl Sample {
    fn new(name: &str) -> Self {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().canonicalize().unwrap();
        unpack(name, &dir);
        let peers = dir.join("backup/.sync/peers.jsonl");
        if fs::read_to_string(&peers).is_ok_and(|text| text.contains("PLACE")) {
            edit(&peers, "PLACE", &format!("{}:{}", netbelt_os::machine::host_name(), dir.display()));
        }
        Self { dir, _temporary: temporary }
    }

    fn command(&self, words: &str) -> Command {
        in_dir(sync_peer(), &self.dir, &Vec::from_iter(words.split(' ')))
    }

    fn run(&self, words: &str) -> ProcessResult {
        run(self.command(words))
    }

    #[track_caller]
    fn shell(&self, script: &str) -> String {
        run(in_dir(Command::new("sh"), &self.dir, &["-ec", script])).expect(0).stdout
    }

    fn text(&self, path: &str) -> String {
        fs::read_to_string(self.dir.join(path)).unwrap()
    }

    fn is_converted(&self) -> bool {
        self.text("backup/.sync/folder.json").contains(r#""format":2"#)
    }

    fn runs(&self, field: &str) -> Vec<Value> {
        json_lines(&self.run("runs backup --json").expect(0).stdout).iter().map(|run| run[field].clone()).collect()
    }

    fn starts(&self) -> Vec<String> {
        self.runs("time").iter().map(|time| time.as_str().unwrap().to_owned()).collect()
    }

    fn restore(&self, options: &str) -> Restored {
        let out = self.dir.join("out");
        let code = self.run(&format!("restore out . --with backup --owners ids{options}")).code;
        let mut paths = BTreeMap::new();
        if out.exists() {
            describe(&out, Path::new(""), &mut paths);
            fs::remove_dir_all(out).unwrap();
        }
        Restored { code, paths }
    }

    fn restore_each(&self, starts: &[String]) -> Vec<Restored> {
        starts.iter().map(|start| self.restore(&format!(" --at {start}"))).collect()
    }

    /// Returns the files of the backup that contain `text`.
    fn holders_of(&self, text: &str) -> String {
        self.shell(&format!("grep -rlx {text} backup || true"))
    }
}

fn describe(top: &Path, directory: &Path, paths: &mut BTreeMap<PathBuf, String>) {
    for entry in fs::read_dir(top.join(directory)).unwrap() {
        let entry = entry.unwrap();
        let path = directory.join(entry.file_name());
        let found = entry.metadata().unwrap();
        let mut text = format!("{:o} {}:{}", found.mode(), found.uid(), found.gid());
        if found.is_file() {
            let hash = Sha256::digest(fs::read(entry.path()).unwrap());
            text += &format!(" {} {}.{} {:02x?}", found.nlink(), found.mtime(), found.mtime_nsec(), &hash[..8]);
        } else if found.is_dir() {
            describe(top, &path, paths);
        }
        paths.insert(path, text);
    }
}

/// The run after the conversion comes from a source that lacks all files, so no old run can read from the plain copy.
#[track_caller]
fn assert_runs_restore_as_before(name: &str) {
    let sample = Sample::new(name);
    let starts = sample.starts();
    let before = sample.restore_each(&starts);
    let last = sample.restore("");
    let kept = sample.runs("kept");
    let verdict = sample.run("verify backup").code;
    assert!(!last.paths.is_empty(), "{name}");

    sample.run("gc backup --keep 36500d").expect(0);
    assert!(sample.is_converted(), "{name}");
    assert_eq!(sample.restore_each(&starts), before, "{name}");
    assert_eq!(sample.restore(""), last, "{name}");

    sample.shell("mkdir another; echo new >another/new");
    sample
        .run("once another --with backup --send-only --keep 36500d --prefer here --yes-delete 10000 --reset-rules")
        .expect(0);
    assert_eq!(sample.restore_each(&starts), before, "{name}");
    assert_eq!(sample.runs("kept")[..kept.len()], kept, "{name}");
    assert_eq!(Vec::from_iter(sample.restore("").paths.into_keys()), [Path::new("new")], "{name}");
    if verdict == Some(0) {
        sample.run("verify backup").expect(0);
    }
}

#[test]
fn runs_of_the_last_release_restore_as_before() {
    assert_runs_restore_as_before(NIGHTS);
}

#[test]
#[ignore = "slow"]
fn runs_of_each_sample_restore_as_before() {
    let samples = "0.4.0/backup 0.5.0/continuous 0.5.0/linked 0.5.0/partial 0.5.0/runs 0.5.0/unreported 0.5.0/upgraded \
        0.6.0/linked 0.6.0/marked 0.6.0/runs 0.6.0/stale 0.8.0/attributes 0.8.0/closed 0.9.0/acls";
    for name in samples.split_whitespace() {
        assert_runs_restore_as_before(name);
    }
}

#[test]
#[ignore = "slow"]
fn conversion_survives_a_kill_before_each_write() {
    if !has(&["strace"]) || !can_show_proc() {
        return;
    }
    let intact = Sample::new(NIGHTS);
    let starts = intact.starts();
    let before = intact.restore_each(&starts);
    let mut formats = Vec::new();
    // strace counts each system call by itself. Each new file is written, flushed and renamed.
    for call in ["?rename", "?renameat", "renameat2", "unlinkat", "pwrite64", "fsync", "fdatasync", "syncfs"] {
        for count in 1.. {
            let sample = Sample::new(NIGHTS);
            let mut strace = Command::new("strace");
            strace.args(["-f", "-o", "/dev/null", "-e", &format!("inject={call}:signal=KILL:when={count}")]);
            let result = run(with_proc(inside(strace, &sample.command("gc backup"))));
            if result.stderr.contains("ptrace(") {
                return skip("permission to use ptrace");
            }
            if result.code == Some(0) {
                break;
            }
            assert_matches!(result.code, None | Some(137), "{call} {count}: {}", result.stderr);
            formats.push(sample.is_converted());
            assert_eq!(sample.restore_each(&starts[..1]), before[..1], "{call} {count}");

            sample.shell("rm source/large");
            sample.run(NIGHT).expect(0);
            assert_eq!(sample.restore_each(&starts), before, "{call} {count}");
        }
    }
    assert!(formats.contains(&false) && formats.contains(&true), "the kills come on both sides of the last step");
}

#[test]
fn conversion_copies_no_content() {
    let sample = Sample::new(NIGHTS);
    let inodes = "stat -c %i backup/large backup/note $(grep -rlx -e deleted -e first backup/.sync) | sort";
    let before = sample.shell(inodes);
    sample.run(NIGHT).expect(0);
    assert_eq!(sample.shell(inodes), before);
    assert_eq!(sample.shell("grep -rlx -e deleted -e first backup/.sync | cut -d / -f 3"), "chunks\nchunks\n");
}

impl Sample {
    /// Makes a backup of 30 files, with the index of 0.8.0 in place of the link's cache. Two-way sync still writes that index.
    fn with_old_index(prepare: impl FnOnce(&Self) -> bool) -> Option<Self> {
        let temporary = tempfile::tempdir().unwrap();
        let sample = Self { dir: temporary.path().canonicalize().unwrap(), _temporary: temporary };
        sample.shell("mkdir -p source/kept source/objects");
        if !prepare(&sample) {
            return None;
        }
        sample.shell("for n in $(seq 15); do echo $n >source/kept/$n; echo object $n >source/objects/$n; done");
        sample.run("once source --with peer --quiet").expect(0);
        sample.shell("mv source/.sync/index index; rm -r source/.sync peer");
        sample.run(NIGHT).expect(0);
        sample.shell("link=$(echo netbelt/sync-peer/*/.sync); rm $link/directories; mv index $link");
        Some(sample)
    }
}

#[test]
fn first_run_accepts_the_deletions_that_the_last_release_would() {
    let sample = Sample::with_old_index(|_| true).unwrap();
    sample.shell("rm source/objects/*");
    sample.run(&format!("{NIGHT} --dry-run")).expect(0);
    sample.run(NIGHT).expect(0);
    assert_eq!(sample.shell("ls backup/objects"), "");
}

#[test]
fn first_run_holds_the_deletions_of_a_half_copied_source() {
    let sample = Sample::with_old_index(|_| true).unwrap();
    sample.shell("cp -a source/kept copy; rm -r source/*; mv copy source/kept");
    let refusal = sample.run(NIGHT);
    assert!(refusal.code != Some(0) && refusal.stderr.contains("--yes-delete 15"), "{}", refusal.stderr);
    assert_eq!(sample.text("backup/objects/15"), "object 15\n");
}

#[test]
fn first_run_keeps_the_files_of_an_unmounted_disk() {
    let mut disk = None;
    let mount = |sample: &Sample| {
        disk = Mount::tmpfs(&sample.dir.join("source/objects"), "1M");
        disk.is_some()
    };
    let Some(sample) = Sample::with_old_index(mount) else { return };
    drop(disk);
    for _ in 0..2 {
        assert!(sample.run(NIGHT).expect(1).stderr.contains("may be unmounted"));
        assert_eq!(sample.text("backup/objects/15"), "object 15\n");
    }
}

#[test]
fn first_run_follows_a_mounted_disk_whose_names_have_all_changed() {
    let mut disk = None;
    let mount = |sample: &Sample| {
        disk = Mount::tmpfs(&sample.dir.join("source/objects"), "1M");
        disk.is_some()
    };
    let Some(sample) = Sample::with_old_index(mount) else { return };
    sample.shell("rm source/objects/*; echo today >source/objects/dump");
    sample.run(NIGHT).expect(0);
    assert_eq!(sample.shell("ls backup/objects"), "dump\n");
    drop(disk);
}

#[test]
fn first_run_sets_foreign_files_aside() {
    let sample = Sample::new(NIGHTS);
    sample
        .shell("echo foreign >backup/same; mkdir backup/added; for n in $(seq 30); do echo $n >backup/added/$n; done");
    sample.run(NIGHT).expect(0);
    assert!(sample.text("backup/same") == "constant\n" && !sample.dir.join("backup/added").exists());
    sample.run("restore out . --reverted --with backup").expect(0);
    assert_eq!([sample.text("out/same"), sample.text("out/added/30")], ["foreign\n", "30\n"]);
}

#[test]
fn file_that_the_first_run_excludes_stays_in_the_old_runs() {
    let sample = Sample::new(NIGHTS);
    let starts = sample.starts();
    let before = sample.restore_each(&starts[..1]);
    sample.run(&format!("{NIGHT} --exclude large")).expect(0);
    assert!(!sample.dir.join("backup/large").exists());
    assert_eq!(sample.restore_each(&starts[..1]), before);
}

#[test]
fn old_runs_expire_by_the_ages_of_their_versions() {
    let sample = Sample::new(NIGHTS);
    sample.run(NIGHT).expect(0);
    let first_note = sample.shell("cd backup/.sync; grep -rlx first chunks").trim_end().to_owned();
    sample.shell(&format!("sed -i 's|^\\({first_note}\\) [0-9]*|\\1 1000000000000000000|' backup/.sync/old-items"));
    // This night must not read the old log.
    sample.shell("mv backup/.sync/events.jsonl log; echo damaged >backup/.sync/events.jsonl");
    sample.run(&format!("{NIGHT} --keep 30d")).expect(0);
    sample.shell("mv log backup/.sync/events.jsonl");
    assert_eq!(sample.runs("kept"), [false, true, true, true, true]);
    assert_eq!(sample.holders_of("first"), "backup/note\n");
}

/// Dates the runs of the sample back, so that the second is the last one of its month.
fn sample_of_two_months() -> Sample {
    let sample = Sample::new(NIGHTS);
    for (line, day) in (1..).zip(["01-10", "01-25", "02-10"]) {
        sample.shell(&format!("sed -i '{line}s/[0-9-]*T/2020-{day}T/' backup/.sync/runs.jsonl"));
    }
    sample.shell("rm source/large");
    sample
}

#[test]
fn periods_keep_old_runs_until_later_runs_displace_them() {
    let sample = sample_of_two_months();
    let starts = sample.starts();
    let before = sample.restore_each(&starts[1..]);
    for _ in 0..2 {
        sample.run(&format!("{NIGHT} --keep 0s --keep-monthly 12")).expect(0);
    }
    sample.run("gc backup --keep 0s").expect(0);
    assert_eq!(sample.runs("kept")[1..3], [true, true]);
    assert_eq!(sample.restore_each(&starts[1..]), before);

    sample.run("gc backup --keep 0s --keep-monthly 1").expect(0);
    assert_eq!(sample.runs("kept")[..3], [false; 3]);
}

#[test]
fn periods_of_gc_keep_old_runs_but_yield_to_a_size() {
    let sample = sample_of_two_months();
    sample.run("gc backup --keep 0s --keep-monthly 12").expect(0);
    assert_eq!(sample.runs("kept")[1..], [true, true]);
    sample.run(&format!("{NIGHT} --keep-monthly 12 --max-size 1")).expect(0);
    assert_eq!(sample.runs("kept")[..2], [false, false]);
}

#[test]
fn size_limit_removes_old_versions_with_a_warning() {
    let sample = Sample::new(NIGHTS);
    sample.run(&format!("{NIGHT} --max-size 1KiB")).expect(0).expect_stderr(&["raise --max-size"]);
    assert_eq!(sample.runs("kept"), [false, false, true, true]);
    sample.run("verify backup").expect(0);
}

#[test]
fn old_log_is_deleted_after_its_last_version() {
    let sample = Sample::new(NIGHTS);
    sample.shell("rm source/large");
    sample.run(NIGHT).expect(0);
    sample.run("gc backup --keep 0s").expect(0);
    assert_eq!(sample.runs("kept"), [false, false, false, true]);
    sample.run("verify backup").expect(0);

    sample.run(NIGHT).expect(0);
    assert_eq!(sample.shell("find backup -name 'events*' -o -name 'attributes-*' -o -name index -o -name 'old-*'"), "");
    assert_eq!(sample.runs("kept"), [false, false, false, true, true]);
    let at = format!("restore out . --with backup --at {}", sample.starts()[2]);
    sample.run(&at).expect(1).expect_stderr(&["has expired"]);
}

#[test]
fn lost_list_of_old_items_costs_no_version() {
    let sample = Sample::new(NIGHTS);
    sample.run(NIGHT).expect(0);
    sample.shell("rm backup/.sync/old-items");
    sample.run("gc backup").expect(0);
    assert_eq!(sample.runs("kept"), [true; 4]);
}

#[test]
fn forget_erases_a_path_from_the_old_runs() {
    let sample = Sample::new(NIGHTS);
    sample.run(NIGHT).expect(0);
    sample.run("forget source note").expect(0);
    sample.run(NIGHT).expect(0);
    assert_eq!(sample.holders_of("first"), "");
    sample.run("verify backup").expect(0);
    let Restored { code, paths } = sample.restore(&format!(" --at {}", sample.starts()[0]));
    assert_eq!((code, paths.contains_key(Path::new("note")), paths.len()), (Some(0), false, 5));
}

#[test]
fn conversion_on_a_full_disk_keeps_the_last_run() {
    let sample = Sample::new(NIGHTS);
    let last = sample.restore("");
    sample.shell("mv backup aside");
    let Some(_disk) = Mount::tmpfs(&sample.dir.join("backup"), "8M") else { return };
    sample.shell("cp -a aside/. backup; cat /dev/zero >backup/.sync/filler 2>/dev/null || true");
    sample.run("gc backup").expect(0);
    assert!(sample.is_converted());
    assert_eq!(sample.restore(""), last);
}

#[test]
fn old_runs_restore_from_a_read_only_disk() {
    let sample = Sample::new(NIGHTS);
    let starts = sample.starts();
    let before = sample.restore_each(&starts[..1]);
    sample.shell("rm source/large; mv backup aside");
    let Some(_disk) = Mount::tmpfs(&sample.dir.join("backup"), "16M") else { return };
    sample.shell("cp -a aside/. backup");
    sample.run(NIGHT).expect(0);
    // A reader that repairs the manifest of the deleted file would write.
    sample.shell("rm backup/.sync/manifests/*/$(basename backup/.sync/files/*/*); mount -o remount,ro backup");
    assert_eq!(sample.restore_each(&starts[..1]), before);
}

#[test]
fn history_continues_across_the_conversion() {
    let sample = Sample::new(NIGHTS);
    let old_log = sample.run("log backup --json").expect(0).stdout;
    sample.shell("mv source/note source/memo");
    sample.run(NIGHT).expect(0);
    sample.shell("echo third >>source/memo");
    sample.run(NIGHT).expect(0);

    let log = sample.run("log backup --json").expect(0).stdout;
    let new = json_lines(log.strip_prefix(&old_log).expect("the old changes stay"));
    assert_eq!(Vec::from_iter(new.iter().map(|change| &change["what"])), ["saved", "deleted", "saved"]);
    let old_ids = json_lines(&old_log).into_iter().filter(|change| change["path"] == "note");
    let ids: Vec<_> = old_ids.chain([new[2].clone()]).map(|change| change["id"].clone()).collect();
    let blame = json_lines(&sample.run("blame backup memo --json").expect(0).stdout);
    assert_eq!(Vec::from_iter(blame.iter().map(|line| line["id"].clone())), ids);
    let diff = sample.run(&format!("diff backup {} --patch", sample.starts()[0])).expect(0).stdout;
    assert!(diff.contains("renamed  drawer/name -> drawer/new-name\n") && diff.contains("\n-deleted\n"), "{diff}");
}

#[test]
fn backup_of_trees_keeps_its_runs() {
    if !has_linux("special files") {
        return;
    }
    let sample = Sample::new("0.9.0/trees");
    assert_eq!(sample.runs("kept"), [false, true, true, true]);
    sample.run("verify backup").expect(0);
    let starts = sample.starts();
    sample.run(&format!("restore old . --with backup --at {}", starts[1])).expect(0);
    sample.shell("seq -f %01000g 2000 | cmp - old/large");
    assert_eq!([sample.text("old/note"), sample.text("old/symlink")], ["first\n", "rows\n"]);
    let [data, link, pipe] =
        ["old/data", "old/drawer/link", "old/pipe"].map(|path| sample.dir.join(path).metadata().unwrap());
    assert!(data.ino() == link.ino() && pipe.file_type().is_fifo());

    let before = sample.restore_each(&starts[1..]);
    sample.shell("mkdir another; echo new >another/new");
    sample.run("once another --with backup --send-only --prefer here --yes-delete 10").expect(0);
    assert_eq!(sample.restore_each(&starts[1..]), before);
}
