//! Tests peers that are killed repeatedly while files are being changed.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{Folder, texts};
use crate::common::cluster::reserve_port;
use crate::common::{Server, eventually, sync_peer, wait_for_output};

/// Starts `peer` at its address in `addrs`, with the other addresses as its peers.
fn start(folder: &Folder, peer: usize, addrs: &[SocketAddr]) -> Server {
    let mut command = sync_peer();
    command.arg("run").arg(folder.dir(peer)).args(["--no-discovery", "--json", "--listen"]);
    command.arg(addrs[peer].to_string());
    for (_, other) in addrs.iter().enumerate().filter(|(other, _)| *other != peer) {
        command.args(["--peer", &other.to_string()]);
    }
    Server::start(command)
}

/// Replaces a file atomically and returns its previous content, so that the test knows exactly what it has overwritten.
fn replace(root: &Path, temp: &Path, name: &str, text: &str) -> Option<String> {
    fs::write(temp, text).unwrap();
    let path = root.join(name);
    loop {
        match fs::symlink_metadata(&path) {
            Ok(_) if renameat_with(CWD, temp, CWD, &path, RenameFlags::EXCHANGE).is_ok() => {
                let before = fs::read_to_string(temp).unwrap();
                fs::remove_file(temp).unwrap();
                return Some(before);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {
                if renameat_with(CWD, temp, CWD, &path, RenameFlags::NOREPLACE).is_ok() {
                    return None;
                }
            }
            Ok(_) | Err(_) => {} // the file was just created or deleted, so retry
        }
    }
}

fn short(text: &str) -> String {
    text.chars().take(12).collect()
}

/// For a long run of this test, set `NETBELT_ROUNDS=500`. For a different random sequence, set `NETBELT_SEED`.
#[test]
#[ignore = "slow"]
fn repeated_kills_lose_no_saved_content() {
    let number = |name: &str, default: u64| {
        std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is a number")))
    };
    let rounds = number("NETBELT_ROUNDS", 15);
    let seed = number("NETBELT_SEED", 1);
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut draw = |below: u64| rng.next_u64() % below;
    let mut folder = Folder::in_memory(2);
    let mut count = 0;
    // `alive` holds the file contents that the test has saved and not later overwritten or deleted. All of them must survive.
    let mut alive = BTreeSet::new();
    let mut actions = Vec::new();
    let addrs = [(); 2].map(|()| SocketAddr::from(([127, 0, 0, 1], reserve_port())));
    let mut peers = [0, 1].map(|peer| Some(start(&folder, peer, &addrs)));
    for _ in 0..rounds {
        for _ in 0..draw(30) {
            let peer = draw(2) as usize;
            let name = format!("{}", draw(25));
            let root = folder.dir(peer);
            let temp = folder.home.path().join("temp");
            if draw(8) == 0 {
                if fs::rename(root.join(&name), &temp).is_ok() {
                    let before = fs::read_to_string(&temp).unwrap();
                    actions.push(format!("{name}: peer {peer} deletes {}", short(&before)));
                    alive.remove(&before);
                }
                continue;
            }
            count += 1;
            let text = format!("text {count}{}", " and more".repeat(if draw(10) == 0 { 20_000 } else { 0 }));
            let before = replace(&root, &temp, &name, &text);
            actions.push(format!(
                "{name}: peer {peer} saves {} instead of {:?}",
                short(&text),
                before.as_deref().map(short)
            ));
            before.map(|before| alive.remove(&before));
            alive.insert(text);
        }
        for _ in 0..draw(20) {
            wait_for_output(Duration::from_millis(10));
        }
        let peer = draw(2) as usize;
        match &mut peers[peer] {
            Some(server) => {
                server.process.kill();
                actions.push(format!("peer {peer} is killed"));
                assert!(!server.process.err.text().contains("panicked"), "{}", server.process.err.text());
                // Restart the killed peer with a probability of 3/4. Otherwise it stays down in this round.
                peers[peer] = (draw(4) > 0).then(|| start(&folder, peer, &addrs));
            }
            none => *none = Some(start(&folder, peer, &addrs)),
        }
    }
    for (peer, server) in peers.iter_mut().enumerate() {
        server.get_or_insert_with(|| start(&folder, peer, &addrs));
    }
    folder.home.disable_cleanup(true); // keep the directories for inspection if the check fails
    eventually("both to have everything", || {
        let trees = [0, 1].map(|peer| super::tree(&folder.dir(peer)));
        let there: BTreeSet<_> = fs::read_dir(folder.dir(0))
            .unwrap()
            .filter_map(|entry| fs::read_to_string(entry.unwrap().path()).ok())
            .collect();
        let lost: Vec<_> = alive.difference(&there).map(|text| short(text)).collect();
        let is_done = trees[0] == trees[1] && lost.is_empty();
        if is_done { Ok(()) } else { Err(format!("{lost:?} are gone; {trees:#?}; {actions:#?}")) }
    });
    folder.home.disable_cleanup(false);
    eprintln!("{rounds} rounds, {count} saves, {} files in the end", texts(&super::tree(&folder.dir(0))).len());
}
