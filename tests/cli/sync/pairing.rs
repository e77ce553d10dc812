//! Tests of `pair`.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;

use super::{Folder, sync};
use crate::common::cluster::reserve_port;
use crate::common::{Server, sync_peer};
use crate::pool::terminal::Terminal;

/// Runs `sync-peer pair` in two new directories, with `answers` on stdin. Returns the exit code, events and stderr of each process.
fn pair(
    answers: [&str; 2],
    folders: [&str; 2],
    options: &[&str],
) -> (tempfile::TempDir, [(i32, Vec<Value>, String); 2]) {
    let home = tempfile::tempdir().unwrap();
    let dirs = ["ada", "ben"].map(|name| home.path().join(name));
    for (dir, folder) in dirs.iter().zip(folders) {
        sync(&["init", dir.to_str().unwrap(), "--folder", folder]).expect(0);
    }
    let start = |dir: &PathBuf, rest: &[&str], answer: &str| {
        let mut command = sync_peer();
        command.args(["pair", dir.to_str().unwrap(), "--json"]).args(options).args(rest);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        writeln!(child.stdin.take().unwrap(), "{answer}").unwrap();
        child
    };
    // The first process prints its address. The test passes that address to the second process, so peer discovery is not needed.
    let listen = format!("127.0.0.1:{}", reserve_port());
    let mut first = start(&dirs[0], &["--listen", &listen, "--no-discovery"], answers[0]);
    let mut out = std::io::BufReader::new(first.stdout.take().unwrap());
    let mut line = String::new();
    std::io::BufRead::read_line(&mut out, &mut line).unwrap();
    let first_event: Value = serde_json::from_str(&line).unwrap();
    // Idle connections must not block the pairing.
    let _silent = [(); 3].map(|()| TcpStream::connect(first_event["addr"].as_str().unwrap()).unwrap());
    let second = start(&dirs[1], &[first_event["addr"].as_str().unwrap()], answers[1]).wait_with_output().unwrap();
    let mut rest = String::new();
    std::io::Read::read_to_string(&mut out, &mut rest).unwrap();
    let first = first.wait_with_output().unwrap();
    let events = |text: &str| text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let to_text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    let one = (first.status.code().unwrap(), events(&rest), to_text(first.stderr));
    let two = (second.status.code().unwrap(), events(&to_text(second.stdout)), to_text(second.stderr));
    (home, [one, two])
}

fn trusted(home: &tempfile::TempDir) -> [String; 2] {
    ["ada", "ben"].map(|name| fs::read_to_string(home.path().join(name).join(".sync/peers.jsonl")).unwrap_or_default())
}

#[test]
fn peers_trust_each_other_after_confirming_pairing_code() {
    let (home, sides) = pair(["yes", "Y"], ["notes", "notes"], &["--name", "the other one"]);
    for (code, events, errors) in &sides {
        assert_eq!((*code, events.len()), (0, 2), "{events:?} {errors}");
        assert_eq!(events[1]["name"], "the other one");
    }
    let code = sides[0].1[0]["code"].as_str().unwrap();
    assert!(code.len() == 6 && code == sides[1].1[0]["code"], "{sides:?}");
    let ids = ["ada", "ben"].map(|name| sync(&["id", home.path().join(name).to_str().unwrap()]).expect(0).stdout);
    let trusted = trusted(&home);
    assert!(trusted[0].contains(ids[1].trim()) && trusted[1].contains(ids[0].trim()), "{trusted:?}");

    // The second peer has stored the address of the first.
    let peer: Value = serde_json::from_str(&trusted[1]).unwrap();
    let run = |name: &str, what: &str, addr: &str| {
        let mut command = sync_peer();
        command.arg(what).arg(home.path().join(name)).args(["--json", "--no-discovery", "--listen", addr]);
        command
    };
    let _first = Server::start(run("ada", "run", peer["addr"].as_str().unwrap()));
    crate::common::run(run("ben", "once", "127.0.0.1:0")).expect(0);
}

#[test]
fn pairing_fails_if_user_declines() {
    let no_peers = [String::new(), String::new()];
    for answers in [["yes", "no"], ["no", "yes"], ["", "yes"]] {
        let (home, sides) = pair(answers, ["notes", "notes"], &[]);
        assert!(sides.iter().all(|(code, ..)| *code != 0), "{answers:?}: {sides:?}");
        assert!(
            sides.iter().any(|(.., errors)| errors.to_lowercase().contains("no peer was added")),
            "{answers:?}: {sides:?}"
        );
        assert_eq!(trusted(&home), no_peers, "{answers:?}");
    }
    let (home, sides) = pair(["yes", "yes"], ["notes", "photos"], &["--timeout", "5s"]);
    assert!(sides[1].2.contains("the folder names 'photos' and 'notes' are different"), "{sides:?}");
    assert_eq!((sides[0].0, sides[1].0), (124, 5), "the first one waits on");
    assert_eq!(trusted(&home), no_peers);
}

#[test]
fn pairing_fails_if_other_side_is_not_in_pairing_mode() {
    let folder = Folder::of(2);
    let running = folder.start(0, &[]);
    let dir = folder.dir(1);
    sync(&["pair", dir.to_str().unwrap(), &running.addr.to_string()])
        .expect(5)
        .expect_stderr(&["must be sync-peer pair"]);
}

#[test]
fn pairing_ignores_answer_typed_before_code_is_shown() {
    let folder = Folder::of(2);
    fs::remove_file(folder.dir(0).join(".sync/peers.jsonl")).unwrap();
    let terminal = Terminal::open(folder.home.path());
    terminal.send_keys("sync-peer pair peer0 --listen 127.0.0.1:0 --no-discovery --json\n");
    terminal.wait_for("\"addr\":\"127.0.0.1:");
    let port = terminal.wait_for("\"");
    let port = port.trim_end_matches('"');
    terminal.send_keys("yes\n");
    terminal.wait_for("yes");
    let mut other = sync_peer();
    other.arg("pair").arg(folder.dir(1)).arg(format!("127.0.0.1:{port}")).stdin(Stdio::piped());
    let mut other = other.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    writeln!(other.stdin.take().unwrap(), "yes").unwrap();
    terminal.wait_for("\"code\":");
    terminal.send_keys("no\n");
    terminal.wait_for("you answered that the codes differ");
    other.wait().unwrap();
    assert!(!folder.dir(0).join(".sync/peers.jsonl").exists());
}

#[test]
fn pairing_timeout_suggests_checking_folder_names() {
    let home = tempfile::tempdir().unwrap();
    let dirs = ["notes", "photos"].map(|name| home.path().join(name));
    let pair = |dir: &PathBuf| {
        let mut command = sync_peer();
        command.arg("pair").arg(dir).args(["--timeout", "3s"]).stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(Stdio::piped()).spawn().unwrap()
    };
    for output in dirs.each_ref().map(pair).map(|child| child.wait_with_output().unwrap()) {
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(124) && stderr.contains("a different folder name"), "{stderr}");
    }
}

#[test]
fn pair_prepares_new_directories_except_a_home_or_a_nested_one() {
    let home = tempfile::tempdir().unwrap();
    let [ada, ben] = ["ada", "ben"].map(|name| home.path().join(name).join("notes"));
    fs::create_dir_all(&ada).unwrap();
    fs::create_dir_all(ben.parent().unwrap()).unwrap();
    sync(&[ada.to_str().unwrap()]).expect(2).expect_stderr(&["sync-peer pair"]);
    let start = |dir: &Path, rest: &[&str]| {
        let mut command = sync_peer();
        command.env("HOME", home.path()).arg("pair").arg(dir).arg("--no-discovery").args(rest);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let _ = writeln!(child.stdin.take().unwrap(), "yes"); // a refused command may have exited
        child
    };
    let listen = format!("127.0.0.1:{}", reserve_port());
    let mut first = start(&ada, &["--listen", &listen]);
    std::io::Read::read_exact(first.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    for output in [start(&ben, &[&listen]), first].map(|child| child.wait_with_output().unwrap()) {
        assert!(output.status.success(), "{output:?}");
    }
    for (dir, other) in [(&ada, &ben), (&ben, &ada)] {
        let id = sync_peer().arg("id").arg(other).output().unwrap().stdout;
        let id = String::from_utf8(id).unwrap();
        assert!(id.len() > 64 && fs::read_to_string(dir.join(".sync/peers.jsonl")).unwrap().contains(id.trim()));
    }
    let missing = home.path().join("typo");
    let empty = home.path().join("mount");
    fs::create_dir(&empty).unwrap();
    for dir in [&missing, &empty] {
        let late = start(dir, &["--listen", "127.0.0.1:0", "--timeout", "10ms"]).wait_with_output().unwrap();
        assert_eq!(late.status.code(), Some(124), "{late:?}");
    }
    assert!(!missing.exists() && empty.read_dir().unwrap().next().is_none());
    for (dir, why) in [(home.path(), "it is the home"), (&ada.join("inner"), "inside the synchronised directory")] {
        let output = start(dir, &[]).wait_with_output().unwrap();
        assert!(output.status.code() == Some(6) && String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
        assert!(!dir.join(".sync").exists());
    }
}
