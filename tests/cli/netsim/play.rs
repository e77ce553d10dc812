//! Tests `netsim play` and the HTML file of `scripts/play.sh`.

use std::fs;

use serde_json::json;

use super::sim;
use super::tab::{FILE, Tab, hash_of, serve};
use crate::common::http::{self, Http};

/// Lists the error, labels in the ring that overlap, and a page that is wider than its window.
const FLAWS: &str = "{
    const circles = [...document.querySelectorAll('.body, .dot, #lost text, .cut text')].map(one => one.getBoundingClientRect())
        .map(box => [box.x + box.width / 2, box.y + box.height / 2, Math.min(box.width, box.height) * .4]);
    const overlaps = circles.filter(([x, y, r], index) => circles.slice(0, index).some(([u, v, s]) => Math.hypot(x - u, y - v) < r + s));
    const { scrollWidth, clientWidth } = document.documentElement;
    return [...overlaps, $('error').textContent, scrollWidth - clientWidth].filter(Boolean);
}";

/// Returns the number of clicks.
fn step_to_the_end(tab: &mut Tab) -> usize {
    for clicks in 0..200 {
        assert_eq!(tab.get(FLAWS), json!([]), "{}, step {clicks}", tab.text("title"));
        if tab.get("view.is_at_end") == true {
            return clicks;
        }
        tab.click("#forward");
    }
    panic!("{} does not end", tab.text("title"));
}

fn play_each_lesson(tab: &mut Tab) {
    let lessons = tab.options("lessons");
    assert_eq!(lessons.len(), 18);
    for name in lessons {
        tab.choose("lessons", &name);
        let (clicks, protocol) = (step_to_the_end(tab), name.split('-').next().unwrap());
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
    tab.resize(360, 740);
    play_each_lesson(&mut tab);
}

#[test]
#[ignore = "slow"]
fn file_plays_each_lesson_and_breaks_each_rule() {
    let Some(mut tab) = Tab::of_file() else { return };
    let bytes = fs::metadata(FILE).unwrap().len();
    assert!(bytes < 1_500_000, "{bytes} bytes");
    play_each_lesson(&mut tab);
    let properties = [
        "leader completeness",
        "leader completeness",
        "election safety",
        "durability",
        "one leader per term",
        "copies",
    ];
    let rules = tab.options("rules");
    assert_eq!(rules.len(), properties.len());
    for (name, property) in rules.iter().zip(properties) {
        tab.choose("rules", name);
        step_to_the_end(&mut tab);
        tab.assert_shows("alerts", &format!("Violated: {property}"));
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
    tab.click("[data-node='2']");
    tab.click("[data-lines='fire 2 election']");
    tab.assert_shows("sentence", "n2 starts an election with a pre-vote, because its timer has expired");
    for fault in ["lose", "delay"] {
        tab.click("[data-message]");
        tab.click(&format!("[data-lines^={fault}]"));
    }
    tab.click("#links g");
    tab.click("[data-node='2']");
    let lines = ["heal", "propose", "read", "hold-disk", "sync", "pause", "resume", "isolate", "crash", "restart"];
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
        let is_reached = (0..200).any(|_| {
            tab.press("Tab");
            tab.get(&format!("document.activeElement.matches({target:?})")) == true
        });
        assert!(is_reached, "{target}");
        tab.press("Enter");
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
    let (link, hash) = (tab.get("$('link').value"), tab.text("hash"));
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
    let write = format!("nodes 1\npropose 1 {MARKUP}");
    for (script, part, text) in [
        (&b"nodes 3\n\xff\0"[..], "#error", "Line 2 of the script: unknown command"),
        (MARKUP.as_bytes(), "#error", MARKUP),
        (b"# netsim dht --script FILE\nnodes 3", "#error", "not 'dht'"),
        (b"# NETBELT_MUTANT=commit_old_term netsim raft --script FILE\nnodes 3", "#error", "contains no known bugs"),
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
        (0..count).for_each(|_| tab.command("pass 300000"));
        let (module, turns) = (tab.get("simulator.memory.buffer.byteLength"), tab.get("turns"));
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
