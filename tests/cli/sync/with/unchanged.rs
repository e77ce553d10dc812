//! `once --with` in both directions, if little or nothing has changed.

use super::*;

impl Site {
    /// Synchronises `a` and `b`, and returns true if that has written the index of either.
    fn needs_engines(&self) -> bool {
        let written =
            || ["a", "b"].map(|dir| self.path(dir).join(".sync/index").metadata().unwrap().modified().unwrap());
        let before = written();
        self.once("a", "./b").expect(0);
        written() != before
    }

    fn wait_until_unchanged(&self) {
        eventually("a run without engines", || if self.needs_engines() { Err("they ran") } else { Ok(()) });
    }
}

#[test]
#[ignore = "slow"]
fn unchanged_peers_start_no_engine_but_each_change_does() {
    let cases = [
        ("touch -r a/d/f date; echo 2 >a/d/f; touch -r date a/d/f", "grep 2 b/d/f"),
        ("touch -r b/d/f date; echo 2 >b/d/f; touch -r date b/d/f", "grep 2 a/d/f"),
        ("mkdir b/d/new", "test -d a/d/new"),
        ("mv b/d b/e", "test -f a/e/f"),
        ("chmod 710 a/d", "ls -ld b/d | grep drwx--x---"),
        ("rm b/d/f", "test ! -e a/d/f"),
        (": >a/.syncignore", "test -f b/secret -a -f a/d/secret"),
        ("echo elsewhere >b/.sync/boot", "test ! -e b/.sync/boot"),
        ("touch -d tomorrow a/.sync/last-run", "test -f a/.sync/clock-back"),
        ("host/bin/sync-peer once b --with ./c; touch c/new; host/bin/sync-peer once b --with ./c", "test -f a/new"),
    ];
    let sites = cases.map(|_| {
        let site = Site::new();
        site.shell("mkdir -p a/d; echo 1 | tee a/d/f a/secret; echo secret >a/.syncignore");
        site.once("a", "./b").expect(0);
        site.shell("touch b/d/secret");
        site
    });
    for (site, (change, check)) in sites.iter().zip(cases) {
        site.wait_until_unchanged();
        site.shell(change);
        assert!(site.needs_engines(), "{change}");
        site.shell(check);
    }
}

#[test]
#[ignore = "slow"]
fn write_to_a_replaced_file_is_found_although_no_path_has_changed() {
    let site = Site::new();
    site.shell("mkdir a; echo old >a/log");
    site.once("a", "./b").expect(0);
    let mut open = fs::File::options().append(true).open(site.path("b/log")).unwrap();
    site.shell("echo new >a/log");
    site.wait_until_unchanged();
    std::io::Write::write_all(&mut open, b"late\n").unwrap();
    drop(open);
    assert!(site.needs_engines());
    site.shell("grep late a/log*");
}

#[test]
#[ignore = "slow"]
fn version_beyond_its_age_starts_no_engine_and_is_left_to_gc() {
    let site = Site::new();
    site.shell("mkdir a; echo old >a/gone; echo other >a/stays");
    site.once("a", "./b").expect(0);
    site.shell("rm a/gone");
    let once = || {
        let before = site.path("b/.sync/index").metadata().unwrap().modified().unwrap();
        site.run("once a --with ./b --keep 1s").expect(0);
        site.path("b/.sync/index").metadata().unwrap().modified().unwrap() == before
    };
    once();
    site.shell("sleep 1.1"); // the age of the version
    eventually("two runs without engines", || (once() && once()).ok_or("they ran"));
    site.shell("grep -r old b/.sync/chunks; host/bin/sync-peer gc b --keep 1s; ! grep -r old b/.sync/chunks");
}
