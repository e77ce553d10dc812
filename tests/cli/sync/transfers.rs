//! Tests of large directories, and of the bytes on the wire.

use std::fs::{self, Permissions};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::{io, thread};

use super::{Folder, save, sync, tree};
use crate::common::{Server, run};

fn fill(folder: &Folder, directory: &str, files: usize) {
    for n in 0..files {
        save(&folder.dir(0), &[(&format!("{directory}/{}/{n}", n / 50), &format!("line {n:4}\n").repeat(300))]);
    }
}

fn wait(folder: &Folder) {
    sync(&["wait", folder.dir(0).to_str().unwrap()]).expect(0);
}

/// Returns the bytes that the sender of 300,000 bytes of text has written.
fn sent_bytes(options: &[&str]) -> u64 {
    let folder = Folder::of(2);
    fill(&folder, "d", 100);
    let mut command = folder.command(0, &[], "run");
    command.args(options);
    let sender = Server::start(command);
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut once = folder.command(1, &[], "once");
    let addr = sender.addr;
    once.args(["--peer", &relay.local_addr().unwrap().to_string()]);
    let relay = thread::spawn(move || {
        let receiver = relay.accept().unwrap().0;
        let sender = TcpStream::connect(addr).unwrap();
        let mut counted = io::Read::take(&sender, u64::MAX);
        thread::scope(|scope| {
            scope.spawn(|| (io::copy(&mut &receiver, &mut &sender), sender.shutdown(Shutdown::Both)));
            drop(io::copy(&mut counted as &mut dyn io::Read, &mut &receiver));
        });
        u64::MAX - counted.limit()
    });
    run(once).expect(0);
    assert_eq!(tree(&folder.dir(0)), tree(&folder.dir(1)));
    relay.join().unwrap()
}

#[test]
fn text_is_compressed_only_with_the_option() {
    let options: [&[&str]; 3] = [&["--compress"], &[], &["--compress", "--no-compression"]];
    let bytes @ [with, default, cancelled] = options.map(sent_bytes);
    assert!(with < 100_000 && default > 300_000 && cancelled > 300_000, "{bytes:?}");
}

/// The events fit into one batch. The wait for further batches has a time limit, so the unit tests check it in virtual time.
#[test]
fn directory_is_renamed_in_one_step() {
    let folder = Folder::in_memory(2);
    fill(&folder, "d", 60);
    let _peers = folder.start_two();
    wait(&folder);
    let inode = |name: &str| fs::metadata(folder.dir(1).join(name)).unwrap().ino();
    let before = inode("d");
    fs::rename(folder.dir(0).join("d"), folder.dir(0).join("e")).unwrap();
    wait(&folder);
    assert_eq!(inode("e"), before);
    save(&folder.dir(1), &[("e/0/0", "edit")]);
    folder.agree("the edit to arrive", |all| all.len() == 63 && all["e/0/0"].ends_with("edit"));
}

#[test]
fn new_directory_inherits_setgid_only_from_its_parent() {
    let folder = Folder::of(2);
    fill(&folder, "shared/new", 100);
    fill(&folder, "plain", 100);
    fs::create_dir(folder.dir(1).join("shared")).unwrap();
    fs::set_permissions(folder.dir(1).join("shared"), Permissions::from_mode(0o2755)).unwrap();
    let _peers = folder.start_two();
    wait(&folder);
    let is_setgid = |name| fs::metadata(folder.dir(1).join(name)).unwrap().mode() & 0o2000 != 0;
    assert_eq!(["shared/new/1", "plain/1"].map(is_setgid), [true, false]);
}

#[test]
fn verify_accepts_directory_that_stays_for_an_ignored_file() {
    let folder = Folder::of(2);
    save(&folder.dir(0), &[(".syncignore", "*.o"), ("d/sub/a", "1"), ("d/sub/a.o", "2")]);
    let server = Server::start(folder.command(0, &[], "run"));
    let synchronise = || {
        let mut once = folder.command(1, &[], "once");
        once.args(["--peer", &server.addr.to_string()]);
        run(once).expect(0);
    };
    synchronise();
    fs::rename(folder.dir(1).join("d"), folder.dir(1).join("e")).unwrap();
    synchronise();
    drop(server);
    sync(&["verify", folder.dir(0).to_str().unwrap()]).expect(0);
    save(&folder.dir(0), &[("d/sub/new", "3")]);
    sync(&["verify", folder.dir(0).to_str().unwrap()]).expect(1);
}
