//! Tests `netsim play` and the HTML file of `scripts/play.sh`.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::sim;
use super::tab::{FILE, PHONE, Tab, hash_of, serve};
use crate::common::http::{self, Http};
use crate::common::{Server, copy_program, program_dir};

/// Returns the number of clicks.
fn step_to_the_end(tab: &mut Tab) -> usize {
    for clicks in 0..200 {
        tab.assert_legible();
        if tab.get("view.is_at_end") == true {
            return clicks;
        }
        tab.click("#forward");
    }
    panic!("{} does not end", tab.text("title"));
}

fn play_each_lesson(tab: &mut Tab) {
    let lessons = tab.options("lessons");
    assert_eq!(lessons.len(), 19);
    for name in lessons {
        tab.choose("lessons", &name);
        let clicks = step_to_the_end(tab);
        let protocol = name.split('-').next().unwrap();
        tab.assert_shows("alerts", "End of the lesson");
        tab.save_and_replay(protocol);
        let tutorial =
            fs::read_to_string(format!("{}/docs/scenarios/{name}.netsim", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let hash = hash_of(protocol, &format!("{tutorial}hash\n"));
        assert_eq!(tab.text("hash"), hash, "{name}");
        eprintln!("{name}: {clicks} clicks, trace {hash} in the page and in netsim");
    }
}

#[test]
#[ignore = "slow"]
fn served_page_plays_each_lesson_at_phone_width() {
    let server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    tab.resize(PHONE);
    play_each_lesson(&mut tab);
}

#[test]
#[ignore = "slow"]
fn file_plays_each_lesson_and_breaks_each_rule() {
    let Some(mut tab) = Tab::of_file() else { return };
    let bytes = fs::metadata(FILE).unwrap().len();
    assert!(bytes < 1_500_000, "{bytes} bytes");
    play_each_lesson(&mut tab);
    let verdicts = [
        ("n5 lacks the committed entry 2 (“old”)", "n5 2"),
        ("n3 lacks the committed entry 2 (“x”)", "n3 2"),
        ("n1 and n3 were both elected in term 1", "n1 n3"),
        ("entry 2 (“x”), but it is on only 1 of 3 disks", "n1 2"),
        ("n2 and n3 were both elected in term 1", "n2 n3"),
        ("entry 2 (“a=x”), but it is on only 1 of 3 disks", "n1 2"),
    ];
    let rules = tab.options("rules");
    assert_eq!(rules.len(), verdicts.len());
    tab.resize(PHONE);
    for (name, (words, marks)) in rules.iter().zip(verdicts) {
        tab.choose("rules", name);
        step_to_the_end(&mut tab);
        tab.assert_shows("alerts", words);
        tab.screenshot(name);
        let marked = "[...document.querySelectorAll('.marked .name, th.marked')].map(one => one.textContent).join(' ')";
        assert_eq!(tab.get(marked), marks, "{name}");
        eprintln!("{name}: {}", tab.text("alerts"));
        tab.click("#broken");
        step_to_the_end(&mut tab);
        assert!(tab.text("alerts").starts_with("End of the lesson"), "{name}");
    }
    assert_eq!(tab.get("performance.getEntriesByType('resource').length"), 0);
}

#[test]
#[ignore = "slow"]
fn clicks_and_keys_become_a_script_and_a_link() {
    let server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    tab.choose("free", "raft");
    tab.click("[data-node='2']");
    tab.click("[data-lines='fire 2 election']");
    tab.assert_shows("sentence", "n2 starts a pre-vote, because its timer has run out");
    for fault in ["lose", "delay"] {
        tab.click("[data-message]");
        tab.assert_shows("details", "last index: 0");
        tab.click(&format!("[data-lines^={fault}]"));
    }
    tab.click("#links g");
    tab.click("[data-node='2']");
    let lines = ["heal", "write", "read", "hold-disk", "sync", "pause", "resume", "isolate", "crash", "restart"];
    for line in lines {
        tab.click(&format!("[data-lines^={line}]"));
        tab.press("ArrowRight");
    }
    let before = tab.text("hash");
    tab.press("ArrowRight");
    assert_ne!(tab.text("hash"), before);
    tab.press("ArrowLeft");
    assert_eq!(tab.text("hash"), before);
    assert_eq!(tab.get("document.getAnimations().length"), 0);
    for target in ["[data-node='4']", "[data-lines='crash 4']"] {
        tab.enter(target);
    }
    tab.prefer(&[]);
    tab.choose("speed", "30");
    tab.click("#play");
    tab.wait_until("view.time_ms > 1000");
    tab.click("#play");
    let script = tab.save_and_replay("raft");
    for line in lines.iter().chain(&["lose", "delay", "cut 1 2", "crash 4"]) {
        assert!(script.contains(&format!("\n{line}")), "{line}: {script}");
    }
    tab.click("#share");
    let link = tab.get("$('link').value");
    let hash = tab.text("hash");
    tab.open(link.as_str().unwrap());
    assert_eq!(tab.text("hash"), hash);
    tab.choose("lessons", "bully-election");
    tab.open_script("mine.txt", script.as_bytes());
    tab.browser.wait_for("#hash", &[&hash]);
}

#[test]
#[ignore = "slow"]
fn damaged_input_gives_a_message_and_text_stays_text() {
    const MARKUP: &str = "<!--<script></script><img/src=x>";
    let mut server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    for fragment in ["run=%%%", "run=bm9kZXMgMw", "nothing"] {
        tab.open(&format!("{}#{fragment}", tab.url));
        tab.assert_shows("error", "This link is damaged");
    }
    tab.choose("free", "raft");
    let write = format!("nodes 1\npropose 1 {MARKUP}");
    for (script, part, text) in [
        (&b"nodes 3\n\xff\0"[..], "#error", "Line 2 of the script: unknown command"),
        (MARKUP.as_bytes(), "#error", MARKUP),
        (b"# netsim sync --script FILE\nnodes 3", "#error", "not 'sync'"),
        (b"# NETBELT_MUTANT=commit_old_term netsim raft --script FILE\nnodes 3", "#error", "that the server lacks"),
        (b"nodes 3\nhash 0000000000000000", "#alerts", "not trace_hash=0000000000000000"),
        (write.as_bytes(), "#sentence", MARKUP),
    ] {
        tab.open_script("<img>", script);
        tab.browser.wait_for(part, &[text]);
        assert_eq!(tab.get("document.images.length"), 0);
    }
    assert!(server.stop().success());
    tab.click("#forward");
    tab.assert_shows("error", "netsim play does not answer");
}

#[test]
#[ignore = "slow"]
fn hour_of_raft_keeps_memory_flat_and_the_page_responsive() {
    let Some(mut tab) = Tab::of_file() else { return };
    tab.choose("lessons", "raft-replication");
    tab.get("{ window.turns = 0; setInterval(() => turns += pending); }");
    let [before, after] = [1, 11].map(|count| {
        for _ in 0..count {
            tab.command("pass 300000");
        }
        let module = tab.get("simulator.memory.buffer.byteLength");
        let turns = tab.get("turns");
        tab.browser.call("HeapProfiler.collectGarbage", &json!({}));
        let heap = tab.browser.call("Runtime.getHeapUsage", &json!({}));
        (module.as_f64().unwrap() + heap["usedSize"].as_f64().unwrap(), turns.as_u64().unwrap())
    });
    eprintln!("bytes and turns of the busy event loop: {before:?} after 5 minutes, {after:?} after an hour");
    tab.assert_shows("clock", "3600.000 s");
    assert!(after.0 < before.0 + 2e6 && after.1 > before.1 + 50);
    tab.click("#back");
    tab.assert_shows("clock", "3599.9");
}

#[test]
#[ignore = "slow"]
fn server_offers_the_bugs_once_their_file_exists() {
    let Some(mut tab) = Tab::of_file() else { return };
    let prefix = program_dir();
    let path = |name| prefix.path().join(name);
    for dir in ["bin", "share/netbelt"] {
        fs::create_dir_all(path(dir)).unwrap();
    }
    copy_program(env!("CARGO_BIN_EXE_netsim").as_ref(), &path("bin/netsim"));
    let mut command = Command::new(path("bin/netsim"));
    command.args(["play", "--json", "--listen", "127.0.0.1:0"]);
    let server = Server::start(command);
    let url = format!("http://{}/", server.addr);
    fs::write(path("netsim-play.html"), "<script>/* of another version */</script>").unwrap();
    tab.open(&url);
    tab.assert_shows("rules", "run scripts/play.sh");
    http::get(server.addr, "/bugs.html").unwrap().expect(404);
    for file in ["share/netbelt/netsim-play.html", "netsim-play.html"] {
        fs::copy(FILE, path(file)).unwrap();
        tab.open(&url);
        tab.choose("rules", "raft-stalled-disks");
        tab.wait_until("!isServed && !!setup.bug && !pending");
        step_to_the_end(&mut tab);
        tab.assert_shows("alerts", "Committed too early");
        fs::remove_file(path(file)).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn arrow_after_a_choice_lets_the_timer_run_out_and_steps() {
    let server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    tab.prefer(&[]);
    tab.get("$('lessons').focus()");
    tab.choose("lessons", "raft-election");
    tab.get(
        "{ window.drained = []; const { animate } = Element.prototype;
        SVGCircleElement.prototype.animate = function (frame, ms) {
            drained.push([this.parentNode.ariaLabel, frame.strokeDasharray]);
            return animate.call(this, frame, ms);
        }; }",
    );
    tab.press("ArrowRight");
    assert_eq!(tab.get("drained"), json!([["n1, follower, term 0", "0.000 2"]]));
    tab.assert_shows("nodes", "1 of 3 votes");
    assert_eq!(tab.get("$('lessons').value"), "raft-election");
}

#[test]
fn other_pages_and_machines_cannot_drive_the_server() {
    let server = serve();
    let call = |headers: &[&str]| {
        Http::connect(server.addr).unwrap().request("POST", "/call", headers, b"\"catalogue\"").unwrap()
    };
    assert_eq!(call(&[]).expect(200).json()["has_bugs"], false);
    for header in ["origin: http://127.0.0.1:1", "origin: null", "sec-fetch-site: cross-site"] {
        call(&[header]).expect(403);
    }
    let mut rebound = Http::connect(server.addr).unwrap();
    rebound.send("GET / HTTP/1.1\r\nhost: other.invalid\r\n\r\n").unwrap();
    rebound.read_response(false).unwrap().expect(421);
    let page = http::get(server.addr, "/").unwrap().expect(200);
    assert!(page.header("content-security-policy").unwrap().contains("frame-ancestors 'none'"));
    assert!(http::send_request(server.addr, "POST", "/call", "{").unwrap().error().contains("invalid"));
    sim(&["play", "--listen", "0.0.0.0:0"]).expect(2).expect_stderr(&["Listen on 127.0.0.1"]);
}
