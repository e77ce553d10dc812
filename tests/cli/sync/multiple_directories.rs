//! Tests of one `sync-peer` process that synchronises several directories.

use std::fs;
use std::os::unix::net::UnixDatagram;

use super::{Folder, save, sync};
use crate::common::{Server, WAIT_TIMEOUT, eventually, run, sync_peer};

#[test]
fn second_directory_keeps_syncing_if_first_is_moved() {
    let folders = [Folder::of(2), Folder::of(2)];
    save(&folders[0].dir(0), &[("a", "1")]);
    save(&folders[1].dir(1), &[("b", "2")]);
    let mut command = sync_peer();
    command.arg("run").args(folders.iter().map(|folder| folder.dir(0)));
    command.args(["--listen", "127.0.0.1:0", "--no-discovery", "--json"]);
    let notify = folders[0].home.path().join("notify");
    let systemd = UnixDatagram::bind(&notify).unwrap();
    systemd.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    command.env("NOTIFY_SOCKET", notify);
    let mut both = Server::start(command);
    let others = folders.each_ref().map(|folder| {
        let addr = eventually("the ready line of each directory", || {
            let events = both.process.out.events();
            let ready = events.into_iter().find(|event| event["event"] == "ready" && event["id"] == folder.ids[0]);
            ready.ok_or_else(|| both.process.err.text())
        });
        let mut command = folder.command(1, &[], "run");
        command.args(["--peer", addr["addr"].as_str().unwrap()]);
        Server::start(command)
    });
    folders[0].agree_on(&[("a", "1")]);
    folders[1].agree_on(&[("b", "2")]);
    let sent = both.process.out.event("send");
    assert_eq!((&sent["path"], &sent["dir"]), (&"a".into(), &folders[0].dir(0).to_str().unwrap().into()));

    fs::rename(folders[0].dir(0), folders[0].home.path().join("elsewhere")).unwrap();
    both.process.err.line_with("was moved, unmounted or replaced");
    save(&folders[1].dir(0), &[("c", "3")]);
    folders[1].agree_on(&[("b", "2"), ("c", "3")]);
    assert_eq!(both.stop().code(), Some(6));
    for expected in ["READY=1", "STOPPING=1"] {
        let mut message = [0; 100];
        let len = systemd.recv(&mut message).unwrap();
        assert_eq!(str::from_utf8(&message[..len]), Ok(expected), "once for both directories");
    }
    both.process.err.line_with("some directories were not synchronised");
    drop(others);
}

#[test]
fn one_time_sync_handles_two_directories() {
    let folders = [Folder::of(2), Folder::of(2)];
    let servers = folders.each_ref().map(|folder| {
        save(&folder.dir(0), &[("a", "1")]);
        folder.start(0, &[])
    });
    // Store the address of the peer in `peers.jsonl`, as `sync-peer pair` does.
    for (folder, server) in folders.iter().zip(&servers) {
        let peers = folder.dir(1).join(".sync/peers.jsonl");
        let peer = fs::read_to_string(&peers).unwrap();
        fs::write(&peers, peer.replace('}', &format!(r#","addr":"{}"}}"#, server.addr))).unwrap();
    }
    let mut command = sync_peer();
    command.arg("once").args(folders.iter().map(|folder| folder.dir(1))).arg("--no-discovery");
    run(command).expect(0);
    for folder in &folders {
        folder.agree_on(&[("a", "1")]);
    }
}

#[test]
fn multi_directory_sync_rejects_invalid_arguments() {
    let folder = Folder::of(2);
    let [first, second] = [0, 1].map(|peer| folder.dir(peer).to_str().unwrap().to_owned());
    sync(&["run", &first, &second, "--peer", "127.0.0.1:9"])
        .expect(2)
        .expect_stderr(&["--peer", "cannot be used with"]);
    sync(&["run", &first, &second, "--listen", "127.0.0.1:65535"]).expect(2).expect_stderr(&["choose a lower port"]);
    sync(&["run", &first, &format!("{first}/")]).expect(2).expect_stderr(&["is named twice"]);
    let missing = sync(&["once", "--json", "--no-discovery", "/nowhere", "/nor-here"]).expect(6);
    assert!(
        missing.stdout.contains(r#""kind":"local","message":"/nowhere does not exist","dir":"/nowhere""#),
        "{missing:?}"
    );
}
