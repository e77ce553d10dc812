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
