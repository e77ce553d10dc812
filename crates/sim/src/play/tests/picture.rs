use serde_json::{Value, json};

use super::{END, Page, at_beginning, scenes};

fn led_by_n1(lines: &str) -> Page {
    let script = format!("nodes 3 prevote=off checkquorum=off; fire 1 election; deliver all; {lines}");
    Page::open("raft", &script.replace("; ", "\n"), END)
}

fn nodes(view: &Value) -> &[Value] {
    view["nodes"].as_array().unwrap()
}

#[test]
fn each_step_of_a_lesson_has_an_event_and_the_shortest_timer_runs_out_first() {
    let mut timeouts = 0;
    for scene in scenes().iter().filter(|scene| scene["conclusion"].is_string()) {
        let name = &scene["name"];
        let mut page = at_beginning(scene);
        while page.view["is_at_end"] == false {
            assert!(page.view["step"][0].is_string(), "{name} at {}", page.view["at"]);
            let before = page.view.clone();
            page.act(&json!("forward"));
            // If time passes between two steps, heartbeats can wind up the shortest timer.
            if let Some(expired) = page.view["expired"][0].as_u64()
                && page.view["time_ms"] == before["time_ms"]
            {
                let shortest = nodes(&before).iter().filter_map(|node| node["timer"].as_f64()).reduce(f64::min);
                assert_eq!(
                    before["nodes"][expired as usize - 1]["timer"].as_f64(),
                    shortest,
                    "{name} at {}",
                    before["at"]
                );
                timeouts += 1;
            }
        }
    }
    assert!(timeouts > 30, "{timeouts}");
}

#[test]
fn candidate_shows_its_pre_votes_and_then_its_votes() {
    let mut page = Page::open("raft", "nodes 5", END);
    for (lines, state, badge) in [
        ("fire 1 election", "pre-vote", "1 of 5 pre-votes"),
        ("next 5", "pre-vote", "2 of 5 pre-votes"),
        ("next 3", "candidate", "1 of 5 votes"),
        ("next 5", "candidate", "2 of 5 votes"),
    ] {
        page.click(lines);
        assert_eq!([&page.view["nodes"][0]["state"], &page.view["nodes"][0]["badge"]], [state, badge]);
    }
}

#[test]
fn client_gets_one_answer_and_its_write_is_applied_at_most_once() {
    for (lines, answer, entries) in [
        ("write 1 x; next 2", None, 1),
        ("write 1 x; deliver all", Some("ok"), 1),
        ("propose 1 x; deliver all", Some("ok"), 1),
        ("propose 2 x", Some("not leader, try n1"), 0),
        ("write 2 x; dup 2 1; deliver all", Some("ok"), 1),
        (
            "write 2 x; dup 2 1; deliver 2 1; deliver 1 3; crash 1; restart 1; deliver all; pass 900",
            Some("outcome unknown"),
            1,
        ),
        ("write 2 x; drop 2 1 forward; pass 5100", Some("outcome unknown"), 0),
        ("write 2 x; crash 2; deliver all", Some("connection lost"), 1),
        ("fire 3 election; deliver 3 1; write 2 x; deliver 2 1; deliver 1 2; deliver all", Some("ok"), 1),
        ("isolate 2; fire 2 election; write 2 x; pass 9000", Some("no leader"), 0),
        ("isolate 1; write 1 x; pass 900; heal; pass 300", Some("ok"), 1),
        ("isolate 1; propose 1 x; pass 900; heal; pass 300", Some("not committed"), 0),
    ] {
        let view = led_by_n1(lines).view;
        assert_eq!(view["client"][0]["answer"].as_str(), answer, "{lines}");
        assert_eq!(view["nodes"][2]["log"].to_string().matches("\"x\"").count(), entries, "{lines}");
    }
}

#[test]
fn details_have_the_fields_of_a_message_and_the_progress_of_a_leader() {
    let view = led_by_n1("write 1 x; deliver 1 2; deliver 2 1").view;
    assert_eq!(view["nodes"][0]["details"], json!([["n2", "next 3, match 2"], ["n3", "next 3, match 1"]]));
    let fields = json!([
        ["term", "1"],
        ["prev index", "1"],
        ["prev term", "1"],
        ["entries", "x (index 2, term 1)"],
        ["commit", "1"]
    ]);
    assert_eq!(view["messages"][0]["details"], fields);
}

#[test]
fn lookup_gets_closer_with_each_hop_and_ends_at_the_closest_nodes() {
    let view = Page::of(scenes().iter().find(|scene| scene["name"] == "dht-lookup").unwrap(), END).view;
    let rows = view["key"]["closest"].as_array().unwrap();
    let best = |hop: &str| {
        let is_asked = |row: &&Value| nodes(&view).iter().any(|node| node["id"] == row["id"] && node["badge"] == hop);
        rows.iter().find(is_asked).unwrap()["distance"].clone()
    };
    assert_eq!(["hop 1", "hop 2", "hop 3"].map(best), [252, 121, 8]);
    assert!(rows.iter().enumerate().all(|(place, row)| (row["state"] == "holder") == (place < 8)), "{rows:?}");
    let n4 = nodes(&view).iter().find(|node| node["id"] == 4).unwrap();
    assert_eq!(n4["details"][3], json!(["bucket 011…", "n7 and n10"]));
}

#[test]
fn unusual_write_to_the_dht_is_answered_and_is_no_handover() {
    for script in [
        "nodes 1\nput 1 a x\npass 21000",
        "nodes 4\nrun 3000\nput 2 a=b c\ndeliver all",
        "nodes 4\nrun 3000\nput 2 a x\nget 3 a\ndeliver all",
    ] {
        let view = Page::open("dht", script, END).view;
        assert_eq!(view["client"][0]["answer"], "ok", "{script}");
        assert_eq!(view["alerts"], json!([]), "{script}");
        assert!(!view["history"].to_string().contains("copies the value"), "{script}");
    }
}
