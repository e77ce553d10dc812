//! Tests of the special files, the links and the times in a restore.

use std::os::unix::fs::MetadataExt;

use rustix::fs::{XattrFlags, lgetxattr, lsetxattr};

use super::attributes::{ACCESS, DEFAULT, acl};
use super::sudo::{AS_OWNER, site_of_other_user};
use super::*;

impl Site {
    /// Returns the type, the rights, the number of names and the time of each entry of `dir`.
    pub(super) fn inventory(&self, dir: &str) -> Vec<String> {
        fn add(top: &Path, path: &Path, lines: &mut Vec<String>) {
            let found = top.join(path).symlink_metadata().unwrap();
            let rights = format!("{:o} {}:{}", found.mode(), found.uid(), found.gid());
            let time = format!("{}.{}", found.mtime(), found.mtime_nsec());
            lines.push(format!("{} {rights} {} {} {time}", path.display(), found.rdev(), found.nlink()));
            if found.is_dir() {
                for entry in fs::read_dir(top.join(path)).unwrap() {
                    add(top, &path.join(entry.unwrap().file_name()), lines);
                }
            }
        }
        let mut lines = Vec::new();
        add(&self.path(dir), Path::new("."), &mut lines);
        lines.sort();
        lines
    }

    fn time(&self, path: &str) -> i64 {
        self.path(path).symlink_metadata().unwrap().mtime()
    }
}

/// Returns a site whose `docs` has a device, a whiteout with two names, and a FIFO.
fn site_with_devices() -> Option<Site> {
    let site = site_of_other_user()?;
    if !has_linux("special files") {
        return None;
    }
    if site.shell("mknod docs/null c 1 3 || echo refused") == "refused" {
        skip("permission to create devices");
        return None;
    }
    site.shell("cd docs; mkdir layer; mknod -m 0 layer/hidden c 0 0; ln layer/hidden layer/too; mkfifo -m 640 pipe");
    Some(site)
}

#[test]
fn root_restores_special_files_with_their_attributes_and_links() {
    let Some(site) = site_with_devices() else { return };
    site.shell(
        "cd docs; mknod -m 660 disk b 7 200; ln -s a link; ln -P link layer/link; chown -h 4242:4343 disk link pipe",
    );
    site.shell("chown 0 .; touch -h -t 200101010000 docs docs/* docs/layer/*");
    let labels = [("link", "trusted.label"), ("pipe", "trusted.label"), ("layer", "trusted.overlay.opaque")];
    for (path, name) in labels {
        if lsetxattr(site.path("docs").join(path), name, b"y", XattrFlags::empty()).is_err() {
            return skip("trusted extended attributes");
        }
    }
    site.set("docs/disk", ACCESS, &acl(4));
    site.set("docs/layer", DEFAULT, &acl(4));
    site.back_up("");
    let planned = site.run("restore out . --with b --allow-setuid --dry-run").expect(0).stdout;
    assert_eq!(site.run("restore out . --with b --allow-setuid").expect(0).stdout, planned);
    assert_eq!(site.inventory("out"), site.inventory("docs"));
    for (path, name) in labels {
        assert_eq!(lgetxattr(site.path("out").join(path), name, &mut [0_u8; 9][..]), Ok(1), "{path}");
    }
    assert_eq!(site.get("out/disk", ACCESS), site.get("docs/disk", ACCESS));
    assert_eq!(site.get("out/layer/hidden", ACCESS), None);
    assert_eq!(site.run("restore out . --with b --allow-setuid").expect(0).stdout, "");

    site.shell("chmod 666 out/disk; rm out/layer/too; touch -h out/link");
    let again = site.run("restore out . --with b --allow-setuid").expect(0).stdout;
    assert_eq!(again, "disk\nlayer/hidden\nlayer/link\nlayer/too\nlink\n");
    // The target has existed, so its own time is new.
    assert_eq!(site.inventory("out")[1..], site.inventory("docs")[1..]);
}

#[test]
fn device_needs_root_and_a_trusted_backup_unlike_a_whiteout() {
    let Some(site) = site_with_devices() else { return };
    site.run("once docs --with host:b --send-only").expect(0);
    let result = site.run("restore out . --with host:b --json").expect(1);
    let result = result.expect_stderr(&["left out the device file null", "--allow-setuid"]);
    assert!(result.stdout.lines().any(|line| line.contains(r#""skip""#) && line.contains(r#""null""#)), "{result:?}");
    assert_eq!(
        site.shell("cd out; ls . layer; test -c layer/too; test -p pipe"),
        ".: a gone layer pipe layer: hidden too"
    );
    assert_eq!(site.run("restore out . --with host:b --allow-setuid").expect(0).stdout, "null\n");
    site.run("restore out . --with host:b").expect(0);

    site.shell("chown -R 65534 host");
    let log = site.shell(&format!("{AS_OWNER} ./sync-peer restore own null pipe --with host/b --allow-setuid 2>&1"));
    assert!(log.contains("left out the device file null: restore as root"), "{log}");
    assert_eq!(site.shell("ls -A own"), "pipe");
}

#[test]
fn special_file_is_listed_and_keeps_the_file_that_it_replaces() {
    if !has_linux("special files") {
        return;
    }
    let site = Site::new();
    site.shell("mkdir docs out; mkfifo -m 640 docs/pipe; echo 1 >victim; chmod 600 victim; ln -s ../victim out/pipe");
    site.back_up("");
    let listed = site.run("ls --with b --json").expect(0).stdout;
    assert!(listed.contains(r#""fifo""#) && listed.contains(r#""640""#), "{listed}");
    site.run("restore out pipe --with b").expect(0).expect_stderr(&["stays as pipe.orig"]);
    assert_eq!(site.shell("test -p out/pipe; ls -A out"), "pipe pipe.orig");
    assert!(site.rights(".", "victim").ends_with("/600"));
}

#[test]
fn directories_get_their_times_unless_they_are_only_above_the_path() {
    let site = Site::new();
    site.shell("mkdir -p docs/d/e empty; echo 1 >docs/d/e/a; ln -s a docs/d/e/link");
    site.shell("touch -h -t 200101010000 docs docs/d docs/d/e docs/d/e/link");
    site.back_up("");
    let old = site.time("docs");
    for dir in ["out", "empty"] {
        site.run(&format!("restore {dir} . --with b")).expect(0);
        assert_eq!([".", "d", "d/e", "d/e/link"].map(|path| site.time(&format!("{dir}/{path}"))), [old; 4]);
    }
    let are_old = || ["out", "out/d", "out/d/e"].map(|path| site.time(path) == old);
    site.shell("rm out/d/e/a; touch out out/d");
    assert_eq!(site.run("restore out d/e/a --with b").expect(0).stdout, "d/e/a\n");
    assert_eq!(are_old(), [false; 3]);
    assert_eq!(site.run("restore out . --with b").expect(0).stdout, "");
    assert_eq!(are_old(), [false, true, true]);
}

#[test]
fn hard_link_between_two_selected_paths_stays() {
    let site = Site::new();
    site.shell("mkdir -p docs/x docs/y; echo 1 >docs/x/a; ln docs/x/a docs/y/b");
    site.back_up("");
    site.run("restore out x y/b --with b").expect(0);
    site.shell("test out/x/a -ef out/y/b");
    assert_eq!(site.run("restore out x y/b --with b").expect(0).stdout, "");
}
