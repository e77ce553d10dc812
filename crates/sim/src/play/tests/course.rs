use serde_json::Value;

use super::{END, Page};
use crate::play::course::scenes;

fn task(chapter: &str) -> Page {
    Page::of(scenes().iter().find(|scene| scene["name"] == format!("course-{chapter}-task")).unwrap(), END)
}

#[test]
fn each_step_ends_as_its_text_claims() {
    for scene in scenes() {
        let (name, view) = (&scene["name"], Page::of(&scene, END).view);
        assert_eq!(view["is_violated"], *name == "course-rules-3", "{name}: {}", view["error"]);
        assert!(!view["alerts"].to_string().contains("expects"), "{name}: {}", view["alerts"]);
        if let Some(rows) = view["key"]["closest"].as_array().filter(|_| scene["task"].is_null()) {
            assert_eq!([&rows[0]["id"], &rows[0]["distance"]], [4, 8], "{name}");
            let copies = rows.iter().filter(|row| row["state"] == "holder").count();
            assert_eq!(copies, if view["client"][0].is_null() { 0 } else { 8 }, "{name}");
        }
        let has_sign = |sign: &Value| view["messages"].as_array().unwrap().iter().any(|one| one["sign"] == *sign);
        assert!(scene["focus"].get("sign").is_none_or(has_sign), "{name}");
    }
}

#[test]
fn near_miss_does_not_solve_a_task() {
    for (chapter, miss, rest) in [
        ("copy", "wipe 1; put 1 a x; crash 1; get 1 a", "wipe 1"),
        ("replication", "isolate 1; put 1 a x; pass 9000; put 2 a y", "heal; pass 9000"),
        ("bully", "isolate 5; pass 8000", "isolate 1; pass 8000"),
        ("election", "restart 3; fire 2 election; pass 120", "fire 1 election; pass 120"),
        ("log", "isolate 1; write 1 x; pass 20; heal; pass 600", "isolate 1; write 1 y; pass 900; heal; pass 300"),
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
    page.act(&serde_json::json!({ "pass": 1000 }));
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
fn client_of_a_discarded_write_has_its_answer_when_the_task_ends() {
    let mut page = task("log");
    page.click("isolate 1\nwrite 1 x\npass 600\nheal");
    page.act(&serde_json::json!({ "pass": 300 }));
    assert_eq!(page.view["is_solved"], true);
    assert_eq!(page.view["client"][0]["answer"], "ok");
}
