//! Tests of `once` with a full backup disk.

use std::fs;

use super::{save, sync};
use crate::common::mount::Mount;

#[test]
fn full_backup_names_the_missing_files_serves_and_recovers() {
    let site = tempfile::tempdir().unwrap();
    let Some(mount) = Mount::tmpfs(&site.path().join("disk"), "3m") else { return };
    let [home, backup, fresh] = ["home", "disk/backup", "fresh"].map(|name| site.path().join(name));
    let target = backup.to_str().unwrap();
    let once = |dir: &std::path::Path| sync(&["once", dir.to_str().unwrap(), "--with", target, "--no-delete-guard"]);
    let fill = |name: &str| drop(fs::write(mount.0.join(name), vec![1; 3 << 20]).unwrap_err());
    save(&home, &[("diary", "monday")]);
    for number in 10..50 {
        save(&home, &[(&format!("videos/{number}"), &number.to_string().repeat(50_000))]);
    }
    let failed = once(&home).expect(1);
    let missing = 40 - fs::read_dir(backup.join("videos")).unwrap().count();
    assert_eq!(failed.stderr.matches("\n  videos/").count(), missing, "{failed:?}");
    fill("first");
    fs::remove_dir_all(home.join("videos")).unwrap();
    once(&home).expect(0);
    fill("second");
    once(&fresh).expect(0);
    assert_eq!(fs::read_to_string(fresh.join("diary")).unwrap(), "monday");
    fill("third");
    sync(&["gc", target, "--keep", "0"]).expect(0);
}
