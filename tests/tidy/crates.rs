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

/// Returns a line for each crate that a program compiles if it depends on `package` alone: name, version and features.
fn tree_of(package: &str) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--frozen", "--edges", "normal,build", "--prefix", "none", "--package", package]);
    cargo.args(["--format", "{p} {f}"]);
    let tree = cargo.current_dir(crate::root()).output().unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    String::from_utf8_lossy(&tree.stdout).into_owned()
}

/// Returns the name and version of each crate that a program compiles if it depends on `package` alone.
fn compiled_for(package: &str) -> BTreeSet<String> {
    let name_and_version = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    tree_of(package).lines().map(name_and_version).collect()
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
fn sync_peer_alone_compiles_no_protocol_simulator_or_pool() {
    if !can_run_cargo() {
        return;
    }
    let crates = compiled_for("netbelt-sync");
    let own: Vec<_> = crates.iter().filter_map(|found| found.strip_prefix("netbelt-")?.split(' ').next()).collect();
    assert_eq!(own, ["base", "cli", "heap", "os", "sync", "wire"]);
}

/// Event ids are hashes of JSON lines, so a feature of serde_json can change them.
#[test]
fn sync_peer_alone_has_the_same_serde_json_as_all_tools() {
    if !can_run_cargo() {
        return;
    }
    let serde_json = |package| {
        let tree = tree_of(package);
        let line = tree.lines().find(|line| line.starts_with("serde_json ")).expect("every tool prints JSON");
        line.trim_end_matches(" (*)").to_owned()
    };
    let alone = serde_json("netbelt-sync");
    assert!(alone.contains("preserve_order"), "{alone}");
    assert_eq!(alone, serde_json("netbelt"));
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
