//! Tests of `belt-view --web`, most of them with headless Chromium.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use serde_json::json;

use super::fake::FakeNode;
use super::view;
use crate::common::browser::Browser;
use crate::common::cluster::Cluster;
use crate::common::electors::Electors;
use crate::common::http::{self, Http};
use crate::common::{Server, eventually};

fn serve(node: SocketAddr) -> Server {
    Server::start(view(node, &["--web", "--json", "--listen", "127.0.0.1:0"]))
}

#[test]
#[ignore = "slow"]
fn browser_shows_failover_and_loss_of_majority() {
    let Some(mut browser) = Browser::start(None) else { return };
    let mut cluster = Cluster::of_three();
    let first = cluster.leader();
    let mut page = serve(cluster.addr(first));
    browser.open(&format!("http://{}/", page.addr));
    let healthy = [&*format!("{} leads term", Cluster::id(first)), "3 of 3 nodes answer, 1 more may fail"];
    browser.wait_for("h1", &healthy);

    cluster.kill(first);
    let second = cluster.leader();
    browser.wait_for("h1", &[&format!("{} leads term", Cluster::id(second)), "2 of 3 nodes answer, no more may fail"]);
    browser.wait_for("#events", &["no heartbeat arrived from the previous leader"]);
    browser.wait_for("#rows", &["✕ down", "★ leader", "● follower"]);

    cluster.kill(second);
    let survivor = Cluster::id(3 - first - second);
    let lost = format!("No leader; 1 of 3 nodes answers ({survivor}), 2 are needed");
    browser.wait_for("h1", &[&lost]);

    // A page that is opened later has the history too.
    browser.open(&format!("http://{}/?again", page.addr));
    eventually("a step back to the healthy cluster", || {
        browser.evaluate("document.getElementById('back').click()");
        let headline = browser.text("h1");
        if healthy.iter().all(|text| headline.contains(text)) { Ok(()) } else { Err(headline) }
    });
    assert!(!browser.text("#events").contains("no heartbeat arrived"));
    assert_eq!(browser.evaluate("!!document.querySelector('.past #marks .down')"), true);
    browser.evaluate("slider.value = slider.max; slider.dispatchEvent(new Event('input'))");
    browser.wait_for("h1", &[&lost]);

    let phone = json!({ "width": 360, "height": 700, "deviceScaleFactor": 1, "mobile": true });
    browser.call("Emulation.setDeviceMetricsOverride", &phone);
    assert_eq!(browser.evaluate("document.documentElement.scrollWidth"), 360);
    assert_eq!(browser.evaluate("table.scrollWidth - table.clientWidth"), 0);
    assert!(page.stop().success());
    browser.wait_for("#banner", &["belt-view does not answer"]);
}

#[test]
#[ignore = "slow"]
fn browser_draws_a_partition_with_two_leaders() {
    let Some(mut browser) = Browser::start(None) else { return };
    let electors = Electors::of(2, &["--no-quorum"]).started();
    electors.wait_for(2);
    electors.cut(1, &[2]);
    electors.cut(2, &[1]);
    let page = serve(electors.addr(1));
    browser.open(&format!("http://{}/", page.addr));
    eventually("two red leaders, two walls and a red headline", || {
        let count = browser.evaluate("document.querySelectorAll('.split g.leader, line.cut, h1.down').length");
        if count == 5 { Ok(()) } else { Err(count) }
    });
}

#[test]
#[ignore = "slow"]
fn texts_from_a_node_stay_text() {
    const MARKUP: &str = "</script><img src=x onerror=alert(1)><!--FIRST_FRAME";
    let Some(mut browser) = Browser::start(None) else { return };
    let node = FakeNode::start("<b>n1</b>", MARKUP);
    let page = serve(node.addr);
    // Without the event stream, the page shows the state that is written into it.
    browser.call("Network.enable", &json!({}));
    browser.call("Network.setBlockedURLs", &json!({ "urls": ["*/events"] }));
    browser.open(&format!("http://{}/", page.addr));
    browser.wait_for("h1", &["<b>n1</b> leads term 1"]);
    for part in ["#notes", "#tenure"] {
        browser.wait_for(part, &[MARKUP]);
    }
    browser.call("Network.setBlockedURLs", &json!({ "urls": [] }));
    let mut stream = node.stream();
    write!(stream, "data: {}\n\n", json!({ "event": "peer_down", "peer": MARKUP })).unwrap();
    browser.wait_for("#events", &[&format!("lost contact with {MARKUP}")]);
    assert_eq!(browser.evaluate("document.querySelectorAll('img, b').length"), 0);
    assert!(node.requests.lock().iter().all(|request| request.starts_with("GET /")));
}

/// Sends `count` events, and waits until the page shows a later event.
fn flood(stream: &mut TcpStream, count: usize, browser: &mut Browser) {
    let thousand = "data: {\"event\":\"peer_up\",\"peer\":\"n2\"}\n\n".repeat(1000);
    for _ in 0..count / 1000 {
        stream.write_all(thousand.as_bytes()).unwrap();
    }
    eventually("the end of the flood", || {
        write!(stream, "data: {{\"event\":\"peer_down\",\"peer\":\"after-{count}\"}}\n\n").unwrap();
        if browser.text("#events").contains(&format!("after-{count}")) { Ok(()) } else { Err("not shown") }
    });
}

#[test]
#[ignore = "slow"]
fn million_events_leave_memory_flat() {
    let Some(mut browser) = Browser::start(None) else { return };
    let node = FakeNode::start("n1", "none");
    let page = serve(node.addr);
    let mut stream = node.stream();
    browser.open(&format!("http://{}/", page.addr));
    let [before, after] = [50_000, 1_000_000].map(|count| {
        flood(&mut stream, count, &mut browser);
        browser.call("HeapProfiler.collectGarbage", &json!({}));
        (page.peak_memory(), browser.call("Runtime.getHeapUsage", &json!({}))["usedSize"].as_f64().unwrap() as u64)
    });
    eprintln!("bytes of program and page: {before:?}, then {after:?}");
    // The history of ten minutes grows with the duration of the test. Eight bytes per event would exceed the limits.
    assert!(after.0 < before.0 + 7_000_000 && after.1 < before.1 + 3_000_000, "{before:?}, then {after:?}");

    // belt-view passes on only a part of a flood. Give the page a million events directly, as it would get them in a day.
    let day = "for (let n = 0; n < 100000; n++) receive({ ...latest, events: Array.from({ length: 10 }, () => ({ ...events[0] })) }); \
        draw(); [frames.length, events.length, document.querySelectorAll('#events li').length]";
    assert_eq!(browser.evaluate(day), json!([2400, 1000, 100]));
}

#[test]
fn page_is_small_read_only_and_same_origin() {
    let node = FakeNode::start("n1", "none");
    let page = serve(node.addr);
    let html = http::get(page.addr, "/").unwrap().expect(200);
    assert!(html.body.len() < 16_000, "{} bytes leave no room for a large cluster", html.body.len());
    assert!(html.header("content-security-policy").unwrap().starts_with("default-src 'none'; script-src 'sha256-"));
    http::send_request(page.addr, "POST", "/", "").unwrap().expect(405);
    let cross_site = Http::connect(page.addr).unwrap().request("GET", "/events", &["sec-fetch-site: cross-site"], b"");
    cross_site.unwrap().expect(403);
}
