//! Checks that each crate waits only for the code that it needs, and is packed with its licences.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// Returns false, and reports a skip, if `scripts/portable.sh` hides `/proc`.
fn can_run_cargo() -> bool {
    let is_hidden = fs::exists("/proc/hidden").unwrap_or(false);
    if is_hidden {
        crate::skip::skip("Linux (/proc, for cargo)");
    }
    !is_hidden
}

/// Returns the name and version of each crate that a program compiles if it depends on `package` alone.
fn compiled_for(package: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--frozen", "--edges", "normal,build", "--prefix", "none", "--package", package]);
    let tree = cargo.current_dir(crate::root()).output().unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let name_and_version = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    String::from_utf8_lossy(&tree.stdout).lines().map(name_and_version).collect()
}

#[test]
fn client_and_small_tools_compile_few_crates() {
    if !can_run_cargo() {
        return;
    }
    // With netbelt-standalone, a tool has at most 100.
    for (package, limit) in [("netbelt-client", 88), ("netbelt-echo", 99), ("netbelt-udp-tools", 99)] {
        let crates = compiled_for(package);
        assert!((10..=limit).contains(&crates.len()), "{package} has {} crates: {crates:?}", crates.len());
    }
}

#[test]
fn small_tools_and_sync_compile_neither_node_nor_client() {
    if !can_run_cargo() {
        return;
    }
    for package in ["netbelt-echo", "netbelt-udp-tools", "netbelt-pool-tool", "netbelt-sync"] {
        let crates = compiled_for(package);
        let has = |name: &str| crates.iter().any(|found| found.split(' ').next() == Some(name));
        assert!(has("netbelt-base") && !has("netbelt-node") && !has("netbelt-client"), "{package}: {crates:?}");
    }
}

#[test]
fn each_packed_crate_has_both_licences() {
    let members = fs::read_dir(crate::root().join("crates")).unwrap().map(|entry| entry.unwrap().path());
    for dir in members.filter(|path| path.is_dir()).chain([crate::root().to_owned()]) {
        let manifest = fs::read_to_string(dir.join("Cargo.toml")).unwrap();
        let included = manifest.lines().find(|line| line.starts_with("include = "));
        assert!(included.is_none_or(|line| line.contains(r#""/LICENSE-*""#)), "{dir:?} packs no licence");
        for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
            let text = fs::read(crate::root().join(licence)).unwrap();
            let link_on_windows = format!("../../{licence}").into_bytes();
            assert!(
                fs::read(dir.join(licence)).is_ok_and(|own| own == text || own == link_on_windows),
                "{dir:?} lacks a link to {licence}"
            );
        }
    }
}
