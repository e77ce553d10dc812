use serde_json::{Value, json};

use super::{END, Page};
use crate::play::course::scenes;

fn scene(name: &str) -> Value {
    scenes().into_iter().find(|scene| scene["name"] == format!("course-{name}")).unwrap()
}

fn task(chapter: &str) -> Page {
    Page::of(&scene(&format!("{chapter}-task")), END)
}

/// Returns one field of each item of a list.
fn column(list: &Value, field: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

fn logs_with(view: &Value, data: &str) -> usize {
    let has_data = |node: &&Value| node["log"].as_array().unwrap().iter().any(|entry| entry["data"] == data);
    view["nodes"].as_array().unwrap().iter().filter(has_data).count()
}

#[test]
fn each_step_ends_as_its_text_claims() {
    for scene in scenes() {
        let name = &scene["name"];
        let view = Page::of(&scene, END).view;
        assert_eq!(view["is_violated"], *name == "course-rules-3", "{name}: {}", view["error"]);
        assert!(!view["alerts"].to_string().contains("expects"), "{name}: {}", view["alerts"]);
        if let Some(rows) = view["key"]["closest"].as_array()
            && scene["task"].is_null()
        {
            assert_eq!([&rows[0]["id"], &rows[0]["distance"]], [4, 8], "{name}");
            let copies = rows.iter().filter(|row| row["state"] == "holder").count();
            assert_eq!(copies, if view["client"][0].is_null() { 0 } else { 8 }, "{name}");
        }
        let has_sign = |sign: &Value| view["messages"].as_array().unwrap().iter().any(|one| one["sign"] == *sign);
        assert!(scene["focus"].get("sign").is_none_or(has_sign), "{name}");
        for sign in ["A", "C", "E", "H", "N", "V", "W", "✓"] {
            let is_named = scene["introduction"].as_str().unwrap().contains(&format!("({sign})"));
            assert!(!is_named || has_sign(&json!(sign)), "{name} shows no {sign}");
        }
    }
}

#[test]
fn client_and_logs_show_the_anomaly_of_each_step() {
    for (name, answers, write, logs) in [
        ("replication-stale-read", json!(["ok", "x"]), "a=y", 1),
        ("replication-lost-write", json!(["ok", "x"]), "a=y", 1),
        ("replication-rollback", json!(["x", "ok"]), "a=y", 0),
        ("log-read", json!(["ok", null]), "w", 2),
    ] {
        let view = Page::of(&scene(name), END).view;
        assert_eq!((column(&view["client"], "answer"), logs_with(&view, write)), (answers, logs), "{name}");
    }
}

#[test]
fn split_vote_shows_two_votes_for_each_candidate() {
    let view = Page::of(&scene("election-split-vote"), END).view;
    assert_eq!(column(&view["nodes"], "badge"), json!(["2 of 5 votes", null, null, "2 of 5 votes", null]));
    assert_eq!(view["messages"], json!([]));
}

#[test]
fn bully_candidates_ask_every_higher_node() {
    for (name, links) in [("bully-2", [[2, 3], [2, 4], [2, 5]]), ("bully-ask-higher", [[3, 4], [3, 5], [4, 5]])] {
        let view = Page::of(&scene(name), END).view;
        let elections = view["messages"].as_array().unwrap().iter().filter(|one| one["type"] == "election");
        assert_eq!(Value::from_iter(elections.map(|one| json!([one["from"], one["to"]]))), json!(links), "{name}");
    }
}

#[test]
fn released_link_of_each_last_step_opens_the_same_step() {
    for (name, title) in [
        ("copy-3", "The disk brings the data back"),
        ("replication-4", "A follower takes over"),
        ("bully-5", "A majority prevents it"),
        ("election-5", "A pre-vote keeps the peace"),
        ("log-6", "The leader repairs a log"),
        ("rules-3", "The checker notices"),
        ("dht-8", "The value moves on"),
    ] {
        assert_eq!(scene(name)["title"], title);
    }
}

#[test]
fn near_miss_does_not_solve_a_task() {
    for (chapter, miss, rest) in [
        ("copy", "wipe 1; put 1 a x; crash 1; get 1 a", "wipe 1"),
        ("replication", "isolate 1; put 1 a x; pass 9000; put 2 a y", "heal; pass 9000"),
        ("bully", "isolate 5; pass 8000", "isolate 1; pass 8000"),
        ("election", "restart 3; fire 2 election; pass 120", "fire 1 election; pass 120"),
        (
            "log",
            "propose 2 w; isolate 1; propose 1 x; pass 20; heal; pass 600",
            "isolate 1; propose 1 y; pass 900; heal; pass 300",
        ),
        ("rules", "fire 3 election; pass 120", "wipe 2; fire 3 election; pass 30"),
        ("dht", "crash 4; pass 1800000", "crash 7"),
    ] {
        let mut page = task(chapter);
        for line in miss.split("; ") {
            page.click(line);
            assert_eq!(page.view["is_solved"], false, "{chapter}: {line}");
        }
        page.click(&rest.replace("; ", "\n"));
        assert_eq!(page.view["is_solved"], true, "{chapter}");
    }
}

#[test]
fn waiting_ends_when_the_task_is_solved() {
    let mut page = task("election");
    page.click("restart 3\nfire 1 election");
    page.act(&json!({ "pass": 1000 }));
    assert_eq!(page.view["is_solved"], true);
    assert_eq!(page.view["time_ms"], 30);
}

#[test]
fn attempt_without_a_chance_is_called_a_dead_end() {
    for (chapter, open, fatal) in [("dht", "crash 4", "crash 7"), ("rules", "fire 2 election\npass 30", "pass 120")] {
        let mut page = task(chapter);
        page.click(open);
        assert_eq!(page.view["dead_end"], Value::Null, "{chapter}");
        page.click(fatal);
        assert!(page.view["dead_end"].is_string(), "{chapter}");
    }
}

#[test]
fn discarded_write_has_failed_and_is_in_no_log() {
    for (fault, repair) in [("pass 600", "heal"), ("crash 1\npass 600", "heal\nrestart 1")] {
        let mut page = task("log");
        page.click("isolate 1");
        let write = page.view["nodes"][0]["requests"][0]["lines"].as_str().unwrap().replace("VALUE", "x");
        page.click(&format!("{write}\n{fault}"));
        assert_eq!(page.view["is_solved"], false, "{fault}");
        page.click(repair);
        page.act(&json!({ "pass": 300 }));
        assert_eq!(page.view["is_solved"], true, "{fault}");
        assert_eq!((column(&page.view["client"], "status"), logs_with(&page.view, "x")), (json!(["failed"]), 0));
    }
}
