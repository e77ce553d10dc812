//! Tests in which root works in the directories of another user.

use super::*;
use crate::common::copy_program;

pub(super) const AS_OWNER: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups env XDG_STATE_HOME=$PWD/own";

/// Returns a site of the user `nobody`, who may have no access to the build directory.
pub(super) fn site_of_other_user() -> Option<Site> {
    if !rustix::process::geteuid().is_root() {
        skip("root");
        return None;
    }
    let site = (has(&["setpriv"]) && crate::common::can_run_temporary_programs()).then(Site::new)?;
    copy_program(Path::new(env!("CARGO_BIN_EXE_sync-peer")), &site.path("sync-peer"));
    site.shell("mkdir docs state; echo 1 >docs/a; echo 2 >docs/gone; chown 65534:65534 . docs docs/*");
    Some(site)
}

#[test]
#[ignore = "slow"]
fn run_as_root_leaves_everything_to_the_owner() {
    for direction in ["", "--send-only"] {
        let Some(site) = site_of_other_user() else { return };
        let once = format!("./sync-peer once docs --with b -q {direction}");
        site.shell(&format!("{AS_OWNER} sh -ec './sync-peer init b --folder docs; mkdir docs/d; ln -s a docs/d/link'"));
        site.shell(&format!("chmod 600 docs/a; {once} --ignore x; rm docs/gone; {once} --ignore x; ./sync-peer gc b"));
        assert_eq!(site.shell("find b ! -user 65534 -o ! -group 65534; stat -c %a b/a b/.sync/lock"), "600 600");
        site.shell("chown -R 65534 docs; echo 3 >docs/a; touch docs/d/new");
        assert_eq!(site.shell(&format!("{AS_OWNER} {once} --ignore x; ls b/d; cat b/a")), "link new 3");
    }
}

#[test]
fn killed_root_process_does_not_lock_the_owner_out() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(&format!("{AS_OWNER} ./sync-peer init docs"));
    // During the start, the kill could come between the creation of a file and the change of its owner.
    site.start("run docs --listen 127.0.0.1:0 --no-discovery --json").out.line_with("idle");
    assert_eq!(site.shell("find docs ! -user 65534"), "");
    site.shell(&format!("{AS_OWNER} sh -ec './sync-peer status docs; ./sync-peer once docs --with b'"));
}

#[test]
fn root_gives_away_no_linked_file() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(&format!("{AS_OWNER} ./sync-peer init docs; echo secret >victim"));
    site.shell("cd docs/.sync; ln ../../victim lock; ln ../../victim peers.jsonl.tmp; ln -s ../../victim in-sync");
    site.run("once docs --with b").expect(0);
    assert_eq!(site.shell("stat -c %u victim; cat victim"), "0 secret");
}

#[test]
fn root_keeps_its_files_in_a_shared_directory_and_restores_their_owner() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(&format!("mkdir -m 1777 b; {AS_OWNER} sh -ec './sync-peer init b; ./sync-peer init out'"));
    site.shell("mkdir docs/d");
    site.back_up("");
    assert_eq!(site.shell("stat -c %u b/d"), "0");
    site.run("restore out a --with b").expect(0);
    assert_eq!(
        site.shell("stat -c %u b/a out/a b/.sync/catalog/head b/.sync/catalog-copy/runs.jsonl"),
        "0 65534 65534 65534"
    );
}

#[test]
fn owner_continues_a_backup_in_a_shared_directory_after_a_run_by_root() {
    let Some(site) = site_of_other_user() else { return };
    let as_owner = format!("{AS_OWNER} ./sync-peer once docs --with b --send-only");
    site.shell(&format!("mkdir -m 777 b; {as_owner}; seq 99999 >docs/large; chmod 644 docs/large"));
    assert_eq!(site.back_up(""), "");
    assert_eq!(site.shell("find b/.sync -uid 0 ! -path '*/tmp/*'"), "");
    site.shell(&format!("{AS_OWNER} ./sync-peer restore out . --with b; cmp docs/large out/large"));
    site.shell(&format!("echo 1 >docs/large; {as_owner}"));
}

#[test]
#[ignore = "slow"]
fn owner_keeps_a_copy_of_a_file_of_root_that_a_peer_replaces() {
    let Some(site) = site_of_other_user() else { return };
    let once = format!("{AS_OWNER} ./sync-peer once docs --with b --copies always");
    site.shell(&format!("seq 99999 >docs/large; chmod 644 docs/*; chown 0 docs/a; {once}"));
    site.shell(&format!("echo 2 | tee b/a b/large; {once}; {AS_OWNER} ./sync-peer verify docs"));
    assert_eq!(site.shell("cat docs/a docs/large"), "2 2");
}

#[test]
#[ignore = "slow"]
fn owner_stores_a_chunk_again_that_root_has_stored_in_a_shared_directory() {
    let Some(site) = site_of_other_user() else { return };
    let as_owner = format!("{AS_OWNER} ./sync-peer once docs --with b --send-only");
    let edit = |text| format!("printf {text} 1<>docs/large");
    site.shell(&format!("mkdir -m 777 b; seq 399999 >docs/large; chmod 644 docs/large; {as_owner}; {}", edit("2")));
    site.back_up("");
    site.shell(&format!("{}; {as_owner}; {}; {as_owner}", edit("1"), edit("3")));
    site.shell(&format!("{AS_OWNER} ./sync-peer verify b"));
}

#[test]
fn linked_private_directory_is_refused_before_a_write() {
    let site = Site::new();
    site.shell("mkdir docs b victim; echo 1 >docs/a; echo precious >victim/key; ln -s ../victim b/.sync");
    site.run("once docs --with b --send-only").expect(5).expect_stderr(&["belongs to another program"]);
    assert_eq!(site.shell("ls victim; cat victim/key"), "key precious");
}

#[test]
fn backup_is_closed_to_other_users_once() {
    let site = Site::new();
    let mode = || site.path("b").metadata().unwrap().mode() & 0o777;
    site.shell("mkdir -m 755 docs b; echo 1 >docs/a");
    assert_eq!((site.back_up(""), mode()), (String::new(), 0o700));
    site.shell("chmod 750 b; echo 2 >docs/a");
    assert_eq!((site.back_up(""), mode()), (String::new(), 0o750));
    // An earlier release leaves no mark.
    site.shell("rm b/.sync/closed");
    assert!(site.back_up("").contains("is now closed to other users"));
    assert_eq!((site.back_up(""), mode()), (String::new(), 0o700));
}

#[test]
fn backup_that_cannot_be_closed_says_so() {
    let Some(site) = site_of_other_user() else { return };
    site.shell(&format!("mkdir -m 777 b c; {AS_OWNER} ./sync-peer init b"));
    assert!(site.back_up("").contains("would lock out the owner"));
    let warnings = site.shell(&format!("{AS_OWNER} ./sync-peer once docs --with c --send-only -q 2>&1"));
    assert!(warnings.contains("cannot close the backup's directory to other users"), "{warnings}");
    assert_eq!(site.shell("stat -c %a b c"), "777 777");
}

#[test]
fn arriving_entries_get_the_group_of_a_setgid_directory() {
    let as_member = AS_OWNER.replace("--clear-groups", "--groups=4321");
    for (user, line) in [
        ("", "docs --with b"),
        (&*as_member, "b --with docs --receive-only --prefer there"),
        (AS_OWNER, "docs --with b"),
    ] {
        let Some(site) = site_of_other_user() else { return };
        if netbelt_os::is_portable() {
            return;
        }
        let once = format!("chown -R 65534 docs; umask 022; {user} ./sync-peer once {line}");
        site.shell(&format!("mkdir -m 775 docs/www; {once}; chgrp 4321 b/www; chmod g+s b/www"));
        site.shell("mkdir -m 775 docs/www/new; echo 1 | tee docs/www/small docs/www/new/a; seq 99999 >docs/www/large");
        site.shell(&format!("echo 3 >docs/other; {once}; echo 2 >docs/www/small; {once}; diff -r docs/www b/www"));
        assert_eq!(
            site.shell("find b/www ! -gid 4321; find b/other -gid 4321; stat -c %a b/www/new"),
            "2775",
            "{user}"
        );
    }
}
