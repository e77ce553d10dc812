//! Tests of the owners, special bits, ACLs, extended attributes and hard links in a backup.

use std::os::unix::fs::MetadataExt;

use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::sudo::{AS_OWNER, site_of_other_user};
use super::*;

pub(super) const ACCESS: &str = "system.posix_acl_access";
pub(super) const DEFAULT: &str = "system.posix_acl_default";

/// Returns the ACL `user::rwx,user:4242:BITS,group::r-x,mask::r-x,other::r-x`.
pub(super) fn acl(bits: u8) -> Vec<u8> {
    let entry = |tag: u8, bits: u8, id: u32| [&[tag, 0, bits, 0][..], &id.to_le_bytes()].concat();
    let unnamed = |tag, bits| entry(tag, bits, u32::MAX);
    [vec![2, 0, 0, 0], unnamed(1, 7), entry(2, bits, 4242), unnamed(4, 5), unnamed(0x10, 5), unnamed(0x20, 5)].concat()
}

impl Site {
    /// Returns `None` if a file in a temporary directory cannot have this extended attribute.
    pub(super) fn with_attribute(name: &str) -> Option<Self> {
        let site = Self::new();
        if name == ACCESS && !netbelt_os::has_linux_calls() {
            skip("Linux (ACLs)");
            return None;
        }
        if setxattr(site.path("host"), name, &acl(5), XattrFlags::empty()).is_err() {
            skip("a temporary directory with extended attributes");
            return None;
        }
        Some(site)
    }

    pub(super) fn set(&self, path: &str, name: &str, value: &[u8]) {
        setxattr(self.path(path), name, value, XattrFlags::empty()).unwrap();
    }

    pub(super) fn get(&self, path: &str, name: &str) -> Option<Vec<u8>> {
        let mut value = [0; 100];
        getxattr(self.path(path), name, &mut value[..]).ok().map(|len| value[..len].to_vec())
    }

    /// Returns `USER:GROUP/MODE` for each of the `paths` in `dir`.
    pub(super) fn rights(&self, dir: &str, paths: &str) -> String {
        let of = |path| self.path(dir).join(path).symlink_metadata().unwrap();
        let text = |found: fs::Metadata| format!("{}:{}/{:o}", found.uid(), found.gid(), found.mode() & 0o7777);
        Vec::from_iter(paths.split(' ').map(of).map(text)).join(" ")
    }

    fn inode(&self, path: &str) -> u64 {
        self.path(path).metadata().unwrap().ino()
    }
}

#[test]
fn change_of_only_attributes_is_a_change() {
    let Some(site) = Site::with_attribute("user.note") else { return };
    site.shell("mkdir -p docs/d; echo 1 | tee docs/a docs/gone");
    for path in &["docs", "docs/d", "docs/a", "docs/gone"] {
        site.set(path, "user.note", b"old");
    }
    site.back_up("");
    let first = site.runs("b", 0).remove(0);
    site.shell("rm docs/gone");
    // Each change follows a run that has left both sides at rest.
    for (number, path) in ["d", ".", "a"].into_iter().enumerate() {
        site.back_up("");
        site.set(&format!("docs/{path}"), "user.note", b"new");
        site.back_up("");
        site.run(&format!("restore {number} . --with b")).expect(0);
        assert_eq!(site.get(&format!("{number}/{path}"), "user.note").unwrap(), b"new", "{path}");
    }
    assert_eq!(site.get("b/a", "user.note"), None);

    site.set("2/a", "user.surplus", b"");
    assert_eq!(site.run(&format!("restore 2 a d --with b --at {first}")).expect(0).stdout, "a\nd\n");
    site.run("restore 2 gone --with b").expect(0);
    assert_eq!(["2/a", "2/d", "2/gone"].map(|path| site.get(path, "user.note").unwrap()), [b"old"; 3]);
    assert_eq!(site.get("2/a", "user.surplus"), None);
}

#[test]
fn running_backup_records_a_change_of_only_attributes() {
    let site = Site::new();
    site.shell("mkdir -p docs/drop; echo 1 >docs/a");
    let _process = site.start("run docs --with b --send-only");
    let is_sticky = |wanted| {
        eventually("a run with the change", || {
            let result = site.run("restore out . --with b");
            let found = site.path("out/drop").metadata().map(|found| found.mode() & 0o1000 != 0);
            if !result.stderr.contains("WARN") && found.is_ok_and(|found| found == wanted) {
                Ok(())
            } else {
                Err(result.stderr)
            }
        });
    };
    is_sticky(false);
    site.shell("chmod +t docs/drop");
    is_sticky(true);
}

#[test]
fn restored_file_has_its_own_acl_and_no_inherited_one() {
    let Some(site) = Site::with_attribute(ACCESS) else { return };
    site.shell("mkdir -p docs/d out; : >out/other; echo 1 | tee docs/d/plain docs/d/denied docs/plain; chmod 640 docs/plain docs/d/plain");
    site.set("docs/d/denied", ACCESS, &acl(0));
    for path in &["docs/d", "out"] {
        site.set(path, DEFAULT, &acl(5));
    }
    site.back_up("");
    site.run("restore out . --with b").expect(0);
    for path in ["plain", "d", "d/plain", "d/denied"] {
        let of = |dir| (site.rights(dir, path), [ACCESS, DEFAULT].map(|name| site.get(&format!("{dir}/{path}"), name)));
        assert_eq!(of("out"), of("docs"), "{path}");
    }
    assert_eq!(site.run("restore out . --with b").expect(0).stdout, "");
}

#[test]
fn hard_links_are_restored_among_the_files_of_one_restore() {
    let site = Site::new();
    site.shell("mkdir -p docs/d; echo 1 | tee docs/a docs/twin; touch -r docs/a docs/twin; ln docs/a docs/d/b; ln docs/a docs/z");
    site.back_up("");
    let linked = || ["out/d/b", "out/z", "out/twin"].map(|path| site.inode(path) == site.inode("out/a"));
    site.run("restore out . --with b").expect(0);
    assert_eq!(linked(), [true, true, false]);
    assert_eq!(site.run("restore out . --with b").expect(0).stdout, "");

    site.shell("ln -f out/a out/twin");
    assert_eq!(site.run("restore out . --with b").expect(0).stdout, "twin\n");
    site.shell("ln out/a outside; rm out/z");
    site.run("restore out . --with b").expect(0);
    assert_eq!((linked(), site.files("out")), ([true, true, false], "a d/b twin z".to_owned()));
    assert_eq!(site.path("outside").metadata().unwrap().nlink(), 1);
}

#[test]
fn damaged_list_of_an_old_run_is_found_and_named_by_a_restore() {
    let site = Site::new();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/0.8.0/attributes/data.tar.gz");
    site.shell(&format!("tar --no-same-owner -xzpf '{sample}'"));
    site.shell("for list in backup/.sync/attributes-*; do printf x 1<>$list; done");
    assert!(site.run("verify backup").expect(1).stdout.contains("the attributes of the run of"));
    let code = i32::from(rustix::process::geteuid().is_root());
    site.run("restore out . --with backup").expect(code).expect_stderr(&["left out the owner and the attributes"]);
}

#[test]
fn ls_shows_special_bits_but_checkout_sets_none() {
    let site = Site::new();
    site.shell("mkdir -p docs/drop; touch docs/tool; chmod 1777 docs/drop; chmod 4755 docs/tool");
    site.back_up("");
    for line in ["ls b", "ls --with b"] {
        let listed = site.run(line).expect(0).stdout;
        let modes: Vec<_> = listed.lines().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(modes, ["1777", "4755"], "{line}");
    }
    site.run("checkout b out").expect(0);
    assert_eq!(site.shell("find out -perm -4000 -o -perm -1000"), "");
}

#[test]
fn root_restores_owners_and_only_trusted_privileges() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(
        "mkdir -m 2770 docs/team; ln -s a docs/link; chown -h 4242:4343 docs/team docs/link docs/a; chmod 6755 docs/a",
    );
    site.shell("mkdir -m 700 host/b; chown 0 .");
    site.run("once docs --with host:b --send-only").expect(0);
    let rights = |dir| site.rights(dir, ". team link a");
    for line in ["local . --with host/b", "allowed . --with host:b --allow-setuid"] {
        site.run(&format!("restore {line}")).expect(0);
    }
    assert_eq!(["local", "allowed"].map(rights), [rights("docs"), rights("docs")]);

    site.shell("chown 65534 host");
    for (dir, with) in [("remote", "host:b"), ("foreign", "host/b")] {
        let result =
            site.run(&format!("restore {dir} . --with {with} --json")).expect(1).expect_stderr(&["--allow-setuid"]);
        assert!(result.stdout.contains(r#""left_out":["privileges"]"#), "{result:?}");
        assert_eq!(site.rights(dir, "team a"), "4242:4343/2770 4242:4343/755");
    }
}

#[test]
fn ordinary_user_restores_no_right_for_another_group() {
    let Some(site) = site_of_other_user() else { return };
    site.shell("chgrp 4343 docs/a docs/gone; chmod 640 docs/a; chown 4242 docs/gone; chmod 6775 docs/gone");
    site.shell(&format!("{AS_OWNER} ./sync-peer once docs --with b --send-only"));
    let log = site.shell(&format!("{AS_OWNER} ./sync-peer restore out . --with b --allow-setuid 2>&1"));
    assert!(log.contains("left out the group and its rights of a and 1 more path"), "{log}");
    assert_eq!(site.rights("out", "a gone"), "65534:65534/600 65534:65534/755");
}

#[test]
fn backup_of_an_ordinary_user_restores_what_only_root_could_read() {
    let Some(site) = site_of_other_user() else { return };
    site.shell("mkdir docs/d; echo 1 >docs/d/shadow; chmod 0 docs/d/shadow docs/d; chown 65534 host");
    site.shell("ln -sf ../../sync-peer host/bin; chown 65534 host/bin");
    site.set_ssh(
        &SSH.replace("exec /bin/sh", "exec /usr/bin/setpriv --reuid=65534 --regid=65534 --clear-groups /bin/sh"),
    );
    for line in ["once docs --with host:b --send-only", "verify --with host:b", "restore out . --with host:b"] {
        site.run(line).expect(0);
    }
    assert_eq!(site.rights("out", "d d/shadow"), "0:0/0 0:0/0");
    assert_eq!(site.run("restore out . --with host:b").expect(0).stdout, "");
}

#[test]
fn ordinary_user_keeps_the_inherited_group_of_a_web_root() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(
        "mkdir docs/d; echo 1 >docs/d/page; chown -R 65534:4343 docs; chmod 2750 docs docs/d; chmod 640 docs/d/page",
    );
    let before = site.rights("docs", ". d d/page");
    site.shell(&format!("{AS_OWNER} sh -ec './sync-peer once docs --with b --send-only; rm -r docs/*; ./sync-peer restore docs . --with b'"));
    assert_eq!(site.rights("docs", ". d d/page"), before);
}

#[test]
fn failed_listing_keeps_the_owner_and_fails_each_run_until_it_works() {
    let Some(site) = Site::with_attribute("user.note") else { return };
    site.shell("mkdir -p docs/d; echo 1 | tee docs/a docs/other; chmod 660 docs/a docs/other; chmod 750 docs docs/d");
    let is_root = rustix::process::geteuid().is_root();
    if is_root {
        site.shell("chown 4242:4343 docs docs/*");
    }
    site.set("docs/a", "user.note", b"kept");
    let docs = site.path("docs").canonicalize().unwrap();
    let paths = format!("-P {0} -P {0}/a -P {0}/d", docs.display());
    let back_up = |fault| site.trace(&format!("{paths} -e inject={fault}"), "once docs --with host:b --send-only -q");
    for _ in 0..2 {
        let Some(result) = back_up("flistxattr:error=EIO") else { return };
        result.expect(1).expect_stderr(&["a: cannot read its extended attributes: ", "d: cannot", "of 3 paths"]);
    }
    assert!(site.run("runs host/b").expect(0).stdout.contains("a: cannot read"));
    site.run("restore out . --with host:b").expect(is_root.into()).expect_stderr(&["the backup could not read them"]);
    let narrowed = site.rights("docs", ". a d").replace("/660", "/600").replace("/750", "/700");
    assert_eq!(site.rights("out", ". a d other"), format!("{narrowed} {}", site.rights("docs", "other")));
    assert_eq!(site.run("restore docs . --with host:b").expect(0).stdout, "");

    site.run("once docs --with host:b --send-only").expect(0);
    site.run("restore out . --with host:b").expect(0);
    assert_eq!(
        (site.rights("out", "a d"), site.get("out/a", "user.note").unwrap()),
        (site.rights("docs", "a d"), b"kept".into())
    );
}

#[test]
fn disk_without_extended_attributes_is_no_failure() {
    for error in ["EOPNOTSUPP", "ENODATA"] {
        let site = Site::new();
        site.shell("mkdir docs; echo 1 >docs/a; chmod 640 docs/a");
        let fault = format!("--seccomp-bpf -e trace=flistxattr -e inject=flistxattr:error={error}");
        for line in ["once docs --with b --send-only", "restore out . --with b"] {
            let Some(result) = site.trace(&fault, line) else { return };
            result.expect(0);
        }
        assert_eq!(site.rights("out", ". a"), site.rights("docs", ". a"));
    }
}

#[test]
fn ordinary_user_restores_under_a_new_login_without_an_option() {
    let Some(site) = site_of_other_user() else { return };
    if !has(&["unshare"]) || !Command::new("unshare").args(["-m", "true"]).output().is_ok_and(|it| it.status.success())
    {
        return skip("a mount namespace");
    }
    // Runs a command as the user `name`, on a machine with only the users in `others`, and these `groups`.
    let as_user = |(name, user, group): (&str, u32, u32), groups: &str, line: &str| {
        site.shell(&format!(
            "echo {name}:x:{user}:{group}::/:/bin/sh | cat others - >passwd; printf '%s:\\n' {groups} >group; chown -R {user} b; \
             unshare -m sh -ec 'mount --bind passwd /etc/passwd; mount --bind group /etc/group; \
             setpriv --reuid={user} --regid={group} --init-groups env XDG_STATE_HOME=$PWD/own ./sync-peer {line} 2>&1'"
        ))
    };
    site.shell("chmod 777 .; : >others; mkdir b; chown -R 4242:4242 docs; chgrp 4343 docs/gone; chmod 750 docs; chmod 660 docs/*");
    as_user(("ada", 4242, 4242), "ada:x:4242 team:x:4343", "once docs --with b --send-only");
    for (login, groups, expected) in [
        (("lovelace", 4242, 4242), "lovelace:x:4242", "4242:4242/750 4242:4242/660 4242:4242/600"),
        (("ada", 4244, 4244), "ada:x:4244", "4244:4244/750 4244:4244/660 4244:4244/600"),
        (("lovelace", 4343, 4343), "lovelace:x:4343", "4343:4343/750 4343:4343/660 4343:4343/600"),
        (("lovelace", 4242, 4242), "users:x:4242", "4242:4242/700 4242:4242/600 4242:4242/600"),
    ] {
        site.shell("rm -rf out");
        let log = as_user(login, groups, "restore out . --with b");
        assert_eq!(site.rights("out", ". a gone"), expected, "{log}");
        assert!(log.contains("left out the group") && !log.contains("left out the owner"), "{log}");
    }
    site.shell("rm -r out; echo ada:x:4242:4242::/:/bin/sh >others");
    let log = as_user(("ben", 4244, 4244), "ada:x:4242 ben:x:4244", "restore out . --with b");
    assert!(log.contains("left out the owner") && site.rights("out", "a") == "4244:4244/600", "{log}");
}
