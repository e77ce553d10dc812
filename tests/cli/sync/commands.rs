//! Tests the subcommands `wait`, `restore`, `verify` and `gc`, both while `sync-peer run` is running and while it is stopped.

use std::fs;

use super::{Folder, sync};
use crate::common::{Server, eventually};

impl Folder {
    /// Returns the command-line arguments for running a subcommand on the directory of peer 0.
    fn subcommand_args<'a>(&'a self, what: &'a str, rest: &[&'a str]) -> Vec<String> {
        let dir = self.dir(0).display().to_string();
        [what.to_owned(), dir].into_iter().chain(rest.iter().map(|word| (*word).to_owned())).collect()
    }

    #[track_caller]
    fn run_subcommand(&self, what: &str, rest: &[&str], code: i32) -> String {
        let words = self.subcommand_args(what, rest);
        let result = sync(&words.iter().map(String::as_str).collect::<Vec<_>>()).expect(code);
        if code == 0 { result.stdout } else { result.stderr }
    }
}

#[test]
fn restore_subcommand_fetches_old_versions_from_peer() {
    let folder = Folder::of(2);
    let a = folder.dir(0);
    let large: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
    fs::create_dir(a.join("d")).unwrap();
    fs::write(a.join("d/large"), &large).unwrap();
    fs::write(a.join("d/small"), "first").unwrap();
    let (mut first, _second) = folder.start_two();
    assert!(folder.run_subcommand("wait", &[], 0).contains("in sync with 1 peer"));
    assert_eq!(fs::read(folder.dir(1).join("d/large")).unwrap(), large);

    // When a file is overwritten locally, only the other peer keeps the old version.
    fs::write(a.join("d/small"), "second").unwrap();
    folder.run_subcommand("wait", &[], 0);
    assert_eq!(folder.run_subcommand("restore", &["d/small"], 0), "d/small\n");
    assert_eq!(fs::read_to_string(a.join("d/small")).unwrap(), "first");
    fs::remove_dir_all(a.join("d")).unwrap();
    folder.run_subcommand("wait", &[], 0);
    assert!(!folder.dir(1).join("d").exists());
    assert_eq!(folder.run_subcommand("restore", &["d/"], 0).lines().count(), 3);
    folder.run_subcommand("wait", &["--reachable"], 0);
    assert_eq!(fs::read(folder.dir(1).join("d/large")).unwrap(), large);
    assert!(folder.run_subcommand("verify", &[], 0).contains("2 files"));

    assert!(folder.run_subcommand("restore", &["nothing"], 1).contains("the log has no path 'nothing'"));
    assert!(
        folder
            .run_subcommand("restore", &["d/small", "--at", "1h"], 1)
            .contains("'d/small' did not exist at this time")
    );
    assert!(folder.run_subcommand("restore", &["d/small", "--at", "xyz"], 1).contains("'xyz' is not a time"));
    assert!(first.stop().success(), "it ends in order");
}

#[test]
fn maintenance_subcommands_work_while_sync_is_stopped() {
    let folder = Folder::of(2);
    let b = folder.dir(0);
    fs::write(folder.dir(1).join("a"), "first").unwrap();
    let (first, second) = folder.start_two();
    folder.agree_on(&[("a", "first")]);
    fs::write(folder.dir(1).join("a"), "second").unwrap();
    folder.agree_on(&[("a", "second")]);
    for server in &mut [first, second] {
        assert!(server.stop().success());
    }

    assert!(folder.run_subcommand("wait", &[], 3).contains("sync-peer run is not running for"));
    assert_eq!(folder.run_subcommand("restore", &["a"], 0), "a\n");
    assert_eq!(fs::read_to_string(b.join("a")).unwrap(), "first");
    folder.run_subcommand("verify", &[], 0);
    fs::write(b.join("a"), "FIRST").unwrap();
    assert!(folder.run_subcommand("verify", &["--json"], 1).contains("does not match its log"));

    let force: &[_] = if netbelt_os::folder::can_find_writers() { &[] } else { &["--force"] };
    let would = folder.run_subcommand("gc", &[&["--keep", "0s", "--dry-run"], force].concat(), 0);
    assert!(would.starts_with("would remove 2 history files, 11 bytes"), "{would}");
    let done = folder.run_subcommand("gc", &[&["--keep", "0s"], force].concat(), 0);
    assert!(done.starts_with("removed 2 history files, 11 bytes; 0 bytes of history remain"), "{done}");
    let why = folder.run_subcommand("restore", &["a"], 1);
    assert!(why.contains("this directory does not have that version, and no peer is connected"), "{why}");
}

#[test]
fn large_transfer_does_not_delay_small_file() {
    let folder = Folder::of(2);
    let first = Server::start({
        let mut command = folder.command(0, &[], "run");
        command.args(["--rate", "40KiB"]);
        command
    });
    let _second = folder.start(1, &[&first]);
    fs::write(folder.dir(0).join("large"), vec![7; 100]).unwrap();
    folder.agree("they have met", |tree| tree.len() == 1);
    let large: Vec<u8> = (0..600_000_u32).flat_map(|number| number.wrapping_mul(2_654_435_761).to_le_bytes()).collect();
    fs::write(folder.dir(0).join("large.new"), &large).unwrap();
    fs::rename(folder.dir(0).join("large.new"), folder.dir(0).join("huge")).unwrap();
    eventually("the large file is on its way", || {
        let status = folder.run_subcommand("status", &["--json"], 0);
        if status.contains("\"connected\":true") { Ok(()) } else { Err(status) }
    });
    fs::write(folder.dir(0).join("small"), "x").unwrap();
    eventually("the small file is there", || fs::read(folder.dir(1).join("small")).map_err(|error| error.to_string()));
    assert!(!folder.dir(1).join("huge").exists(), "2.4 MB in no time at 40 KiB a second");
}
