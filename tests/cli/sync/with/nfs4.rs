//! Tests of the ACLs of NFS 4, on the file system of `nfs4.py`.

use super::*;
use crate::common::mount::Mount;

const ACL: &str = "system.nfs4_acl";

/// Returns an ACL with which the owner and the user 4242 read and write, and the group has the rights `of_group`.
fn acl(of_group: u32) -> Vec<u8> {
    let mut bytes = Vec::from(3_u32.to_be_bytes());
    for (rights, who) in [(7, "OWNER@"), (7, "4242"), (of_group, "GROUP@")] {
        bytes.extend([0, 0, rights, who.len() as u32].map(u32::to_be_bytes).concat());
        bytes.extend(who.bytes());
        bytes.resize(bytes.len().next_multiple_of(4), 0);
    }
    bytes
}

/// A site whose `docs` shows the directory `export`. The fields are dropped in their order.
struct Share {
    _mount: Mount,
    _server: Process,
    site: Site,
}

impl Share {
    fn new() -> Option<Self> {
        if !has_linux("ACLs") {
            return None;
        }
        let site = Site::with_attribute("user.own")?;
        site.shell("mkdir docs export");
        drop(Mount::dead(&site.path("docs"))?);
        if !Command::new("/usr/bin/python3").args(["-c", "import fusepy"]).output().is_ok_and(|it| it.status.success())
        {
            skip("python3-fusepy");
            return None;
        }
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-c", include_str!("nfs4.py")]).args(["export", "docs"].map(|name| site.path(name)));
        let server = Process::start(command);
        let mount = Mount(site.path("docs"));
        server.out.line_with("ready");
        Some(Self { _mount: mount, _server: server, site })
    }
}

#[test]
fn acl_is_restored_or_the_mode_is_narrowed() {
    let Some(share) = Share::new() else { return };
    let site = &share.site;
    site.shell("cd docs; echo 1 | tee closed plain readable; chmod 660 plain");
    site.set("docs/closed", ACL, &acl(0));
    site.set("docs/readable", ACL, &acl(1));
    let modes = |dir| site.shell(&format!("cd {dir}; stat -c %a closed plain readable"));
    assert_eq!(modes("docs"), "660 660 660");
    site.run("once docs --with host:b --send-only").expect(0);

    site.run("restore local . --with host:b").expect(1).expect_stderr(&["the ACL and its rights of closed and 1 more"]);
    assert_eq!(modes("local"), "600 660 640");
    assert!(!site.run("restore local plain --with host:b").expect(0).stderr.contains("WARN"));

    site.run("restore docs/new . --with host:b").expect(0);
    assert_eq!(modes("docs/new"), "660 660 660");
    assert_eq!(["closed", "readable"].map(|name| site.get(&format!("docs/new/{name}"), ACL).unwrap()), [0, 1].map(acl));
    assert_eq!(site.run("restore docs/new . --with host:b").expect(0).stdout, "");
}

#[test]
fn restored_file_loses_an_inherited_acl_unless_the_backup_is_older() {
    let Some(share) = Share::new() else { return };
    let site = &share.site;
    site.shell("mkdir source; echo 1 >source/data; chmod 640 source/data");
    site.run("once source --with b --send-only").expect(0);
    site.set("export", "user.inherited", &acl(0));
    site.run("restore docs data --with b").expect(0);
    assert_eq!((site.get("export/data", "user.inherited"), site.shell("stat -c %a docs/data")), (None, "640".into()));

    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/0.8.0/attributes/data.tar.gz");
    site.shell(&format!("tar --no-same-owner -xzpf '{sample}'; rm docs/data"));
    site.run("restore docs data --with backup --owners ids").expect(0);
    assert_eq!(site.get("docs/data", ACL).unwrap(), acl(0));
}
