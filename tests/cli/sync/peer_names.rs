//! Tests of the commands that take a peer as an argument.

use super::{Folder, save, sync};

#[test]
fn commands_accept_name_or_short_id_of_peer() {
    let folder = Folder::of(3);
    let dir = folder.dir(0);
    let ben = &folder.ids[1];
    let dir = dir.to_str().unwrap();
    sync(&["trust", dir, ben, "--name", "ben"]).expect(0);
    save(&folder.dir(0), &[("a", "1")]);
    let _peers = folder.start_two();
    for peer in ["ben", &ben[..8], ben] {
        sync(&["wait", dir, "--peer", peer]).expect(0);
        assert!(sync(&["ls", dir, "--remote", peer]).expect(0).stdout.ends_with("  a\n"));
    }
    for unknown in ["bob", "", &ben[..7]] {
        sync(&["untrust", dir, unknown]).expect(2).expect_stderr(&["No peer has this name"]);
    }
    sync(&["trust", dir, "ben", "--read-only"]).expect(0);
    assert!(sync(&["status", dir]).expect(0).stdout.contains(&format!("ben, {ben} (read-only)")));
    sync(&["trust", dir, &folder.ids[2], "--name", "ben"]).expect(0);
    sync(&["untrust", dir, "ben"]).expect(2).expect_stderr(&["'ben' matches 2 peers"]);
    sync(&["untrust", dir, &folder.ids[2]]).expect(0);
    sync(&["untrust", dir, "ben"]).expect(0);
    assert!(!sync(&["status", dir]).expect(0).stdout.contains("\npeer "));
}

#[test]
fn offline_peer_that_never_changed_a_file_has_files_of_last_sync() {
    let folder = Folder::of(3);
    let dir = folder.dir(0);
    let wait_for = |peer: usize| sync(&["wait", dir.to_str().unwrap(), "--peer", &folder.ids[peer]]).expect(0);
    let files_of = |peer: usize| {
        let listed = sync(&["ls", dir.to_str().unwrap(), "--remote", &folder.ids[peer]]).expect(0).stdout;
        listed.lines().map(|line| line.rsplit(' ').next().unwrap()).collect::<Vec<_>>().join(" ")
    };
    save(&dir, &[("a", "1")]);
    let (mut first, mut second) = folder.start_two();
    let mut third = folder.start(2, &[&first]);
    wait_for(1);
    second.process.kill();
    save(&dir, &[("b", "2")]);
    wait_for(2);
    third.process.kill();
    assert_eq!([1, 2].map(files_of), ["a", "a b"]);
    first.process.kill();
    assert_eq!([1, 2].map(files_of), ["a", "a b"]);
    let first = folder.start(0, &[]);
    let _second = folder.start(1, &[&first]);
    save(&dir, &[("c", "3")]);
    wait_for(1);
    assert_eq!([1, 2].map(files_of), ["a b c", "a b"]);
}
