//! Stores items with one implementation and fetches them with another.

use std::net::SocketAddr;
use std::thread;

use crate::netbelt::Netbelt;
use crate::program::{Node, Owned, Program, eventually, start_all};

/// The data that one program has stored: an immutable item, mutable items and a peer announcement.
struct Stored {
    value: String,
    target: String,
    owned: Vec<Owned>,
    info_hash: String,
    peer: SocketAddr,
}

fn store(name: &str, salts: &[&str], writer: &mut dyn Node) -> Stored {
    let value = format!("from {name}");
    let key = [name.len() as u8; 32];
    let owned: Vec<_> = salts.iter().map(|salt| Owned { key: key.into(), salt: (*salt).to_owned() }).collect();
    for one in &owned {
        writer.put_owned(one, 1, &value);
    }
    let info_hash: String = name.bytes().cycle().take(20).map(|byte| format!("{byte:02x}")).collect();
    Stored { target: writer.put(&value), peer: writer.announce(&info_hash), value, owned, info_hash }
}

/// Checks that `reader` finds every item in `stored`. Retries lookups, because some programs report success before a put is complete.
fn find(stored: &Stored, program: Program, reader: &mut dyn Node) {
    let Stored { value, target, owned, info_hash, peer } = stored;
    let what = |what: &str| format!("{program:?} finds {what} '{value}'");
    eventually(&what("the immutable"), || reader.get(target).filter(|found| found == value));
    for one in owned {
        let what = what(&format!("with the salt '{}'", one.salt));
        eventually(&what, || reader.get_owned(one, 1).filter(|(found, _)| found == value));
    }
    eventually(&what("the peer"), || reader.peers(info_hash).contains(peer).then_some(()));
}

/// Tests netbelt's tools as clients of a network in which all nodes run `program`.
fn guests_of(program: Program) {
    let Some(mut nodes) = program.network(3) else { return };
    let mut tools = Netbelt::guest(nodes[0].addr());
    let theirs = store("them", &["", "salted"], &mut *nodes[1]);
    let ours = store("us", &["", "salted"], &mut tools);
    find(&theirs, Program::Netbelt, &mut tools);
    find(&ours, program, &mut *nodes[2]);
    assert_eq!(nodes[2].peers(&"11".repeat(20)), [], "a lookup without a result must return, so that `find` can retry");
}

#[test]
fn dht_tools_work_with_mainline_crate() {
    guests_of(Program::Mainline);
}

#[test]
fn dht_tools_work_with_libtorrent() {
    guests_of(Program::Libtorrent);
}

#[test]
fn dht_tools_work_with_bittorrent_dht_library() {
    guests_of(Program::BittorrentDht);
}

#[test]
fn all_implementations_find_each_others_items() {
    let mut first = Program::Netbelt.start(&[]).unwrap();
    let mut writers = start_all(&Program::ALL, &[first.addr()]);
    let mut readers = start_all(&Program::ALL, &[first.addr()]);
    // Store in parallel, because a writer may have to wait for queries to time out. For example, libtorrent and bittorrent-dht use two-byte
    // transaction ids, and the `mainline` crate never responds to such queries.
    let stored: Vec<_> = thread::scope(|scope| {
        let store =
            |(program, node): &mut (Program, Box<dyn Node>)| store(&format!("{program:?}"), &["salted"], &mut **node);
        let storing: Vec<_> = writers.iter_mut().map(|writer| scope.spawn(move || store(writer))).collect();
        storing.into_iter().map(|stored| stored.join().unwrap()).collect()
    });
    thread::scope(|scope| {
        for (program, reader) in &mut readers {
            scope.spawn(|| stored.iter().for_each(|one| find(one, *program, &mut **reader)));
        }
    });
    assert!(first.get(&"00".repeat(20)).is_none(), "and nobody finds what nobody has stored");
}
