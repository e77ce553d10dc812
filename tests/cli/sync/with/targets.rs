//! Tests of what a restore does to its target directory.

use super::attributes::{ACCESS, DEFAULT, acl};
use super::sudo::site_of_other_user;
use super::*;

#[test]
fn existing_target_changes_only_for_the_whole_backup_and_is_never_widened() {
    let site = Site::new();
    site.shell("mkdir -m 750 docs; mkdir -m 755 docs/d; echo 1 | tee docs/a docs/d/b; chmod g-s docs");
    site.run("once docs --with host:b --send-only").expect(0);
    site.run("once docs/d --with peer").expect(0);
    for (before, selection, after) in [
        ("true", "a --with host:b", "750"),
        ("mkdir -m 700 out", "a --with host:b", "700"),
        ("mkdir -m 1777 out", "a d --with host/b", "1777"),
        ("mkdir -m 700 out", ". --with host:b", "700"),
        ("mkdir -m 1777 out", ". --with host/b", "750"),
        ("mkdir -m 711 out out/lost+found", "a . --with host:b", "710"),
        ("mkdir -m 755 out", ". --with host:b --dry-run", "755"),
        ("mkdir -m 755 out; : >out/other", ". --with host:b", "755"),
        ("mkdir -m 700 out", ". --with peer", "700"),
    ] {
        site.shell(&format!("rm -rf out; {before}"));
        site.run(&format!("restore out {selection}")).expect(0);
        assert!(site.rights("out", ".").ends_with(&format!("/{after}")), "{before}, {selection}");
    }
    site.shell("rm -r out; mkdir -m 700 out out/d");
    site.run("restore out . --with host:b").expect(0);
    assert_eq!(site.rights("out", "d"), site.rights("docs", "d"));
}

#[test]
fn existing_target_gets_the_owner_but_no_right_for_another_group() {
    let Some(site) = site_of_other_user() else { return };
    site.shell("chown 4242:4343 docs; chmod 2770 docs; mkdir -m 1777 shared; mkdir -m 755 disk; mkdir -m 770 team");
    site.back_up("");
    for line in ["shared a", "disk .", "team .", "new a"] {
        site.run(&format!("restore {line} --with b")).expect(0);
    }
    assert_eq!(site.rights(".", "shared disk team new"), "0:0/1777 4242:4343/2750 4242:4343/2700 4242:4343/2770");
}

#[test]
fn target_may_contain_the_backup_which_stays_as_it_is() {
    let site = Site::new();
    site.shell("mkdir -p docs/disk out; echo 1 >docs/a; echo 2 >docs/disk/a");
    site.back_up("");
    site.shell("mv b out/disk");
    let result = site.run("restore out . --with out/disk").expect(1).expect_stderr(&["disk/a: the backup is at"]);
    assert_eq!(result.stdout, "a\n");
    assert_eq!(site.shell("cat out/a out/disk/a; ls out/disk"), "1 1 a disk");
    assert!(site.rights("out", "disk").ends_with("/700"));
    assert!(site.run("restore out/disk/new a --with out/disk").stderr.contains("one contains the other"));
}

#[test]
fn existing_target_keeps_its_acls_and_gets_none() {
    let Some(site) = Site::with_attribute(ACCESS) else { return };
    site.shell("mkdir docs; mkdir -m 755 plain own same; echo 1 >docs/a");
    for name in &[ACCESS, DEFAULT] {
        site.set("docs", name, &acl(0));
    }
    for name in &["user.note", "user.new"] {
        site.set("docs", name, b"source");
    }
    site.set("own", ACCESS, &acl(5));
    site.set("own", "user.note", b"own");
    site.set("same", ACCESS, &acl(0));
    site.back_up("");
    for (dir, mode, has_acl) in [("plain", "/700", false), ("own", "/700", true), ("same", "/755", true)] {
        site.run(&format!("restore {dir} . --with b")).expect(0).expect_stderr(&["does not get the source's ACL"]);
        assert!(site.rights(dir, ".").ends_with(mode), "{dir}");
        assert_eq!([ACCESS, DEFAULT].map(|name| site.get(dir, name).is_some()), [has_acl, false], "{dir}");
    }
    assert_eq!(["user.note", "user.new"].map(|name| site.get("own", name).unwrap()), [&b"own"[..], b"source"]);
}
