//! Chromium takes the course of `netsim play`.

use std::path::Path;

use serde_json::json;

use super::tab::{PHONE, Tab, serve};
use crate::common::http;

/// For each task, a wrong attempt and the solution of its hint. An action is `wait`, or the start of a button's line.
const ATTEMPTS: [(&str, &str); 7] = [
    ("put 1; crash 1; wait", "put 1; wipe 1"),
    ("put 1; wait; isolate 1; wait; put 2; heal; wait", "isolate 1; put 1; wait; put 2; heal; wait"),
    ("isolate 5; wait", "isolate 5; isolate 4; wait"),
    ("fire 1; wait", "restart 3; fire 1; wait"),
    ("propose 1; wait; isolate 1; wait; heal; wait", "isolate 1; propose 1; wait; wait; heal; wait"),
    ("fire 3; wait", "wipe 2; fire 3; wait"),
    ("crash 4; crash 7", "wait; crash 4; crash 7"),
];

/// Operates the element with this selector.
type Hand = fn(&mut Tab, &str);

fn keyboard(tab: &mut Tab, selector: &str) {
    match selector {
        "#next" => tab.press("ArrowRight"),
        "#again" => tab.press("Home"),
        _ => tab.enter(selector),
    }
}

fn settle(tab: &mut Tab) {
    tab.get("0");
    tab.wait_until("!isPlaying && !pending && !document.getAnimations().length");
    tab.assert_legible();
}

#[track_caller]
fn assert_one_text(tab: &mut Tab) {
    let others = "[$('sentence').checkVisibility(), [...$('alerts').children].some(one => one.innerText !== one.firstChild.innerText)]";
    assert_eq!(tab.get(others), json!([false, false]), "{}", tab.text("title"));
}

/// Follows a link of the overview.
fn leave_overview(tab: &mut Tab, hand: Hand, link: &str) {
    hand(tab, link);
    tab.wait_until("!isOverview()");
}

fn attempt(tab: &mut Tab, hand: Hand, actions: &str) {
    for action in actions.split("; ") {
        assert_eq!(tab.text("next"), "Wait", "before {action} of {actions}");
        if let Some((_, node)) = action.split_once(' ') {
            hand(tab, &format!("[data-node='{node}']"));
        }
        hand(tab, &if action == "wait" { "#next".to_owned() } else { format!("[data-lines^='{action}']") });
        settle(tab);
    }
}

fn take_chapter(tab: &mut Tab, hand: Hand, chapter: usize) {
    let mut steps = 0;
    loop {
        settle(tab);
        tab.screenshot(&format!("course-{chapter}-{}", steps + 1));
        assert_one_text(tab);
        if tab.text("title").starts_with("Task") {
            break;
        }
        assert!(tab.text("next") == "Next" && steps < 10, "{}", tab.text("title"));
        hand(tab, "#next");
        steps += 1;
    }
    let (wrong, right) = ATTEMPTS[chapter - 1];
    attempt(tab, hand, wrong);
    tab.assert_shows("title", "Task");
    assert_eq!(tab.get("solved.has(scene.chapter)"), false);
    hand(tab, "#again");
    hand(tab, "#hint");
    tab.assert_shows("introduction", "Hint");
    attempt(tab, hand, right);
    tab.assert_shows("title", "Solved");
    assert_one_text(tab);
    tab.screenshot(&format!("course-{chapter}-solved"));
    let hash = tab.text("hash");
    let address = tab.get("location.href");
    tab.open(address.as_str().unwrap());
    tab.assert_shows("title", "Solved");
    assert_eq!(tab.text("hash"), hash);
    eprintln!("{} px, chapter {chapter}: {steps} steps, a wrong attempt, {}", tab.get("innerWidth"), tab.text("title"));
    hand(tab, "#next");
}

fn take_course(tab: &mut Tab, hand: Hand) {
    assert!(tab.get("document.body.innerText").as_str().unwrap().starts_with("netbelt"));
    assert!(!tab.text("chapters").contains('✓'));
    tab.assert_legible();
    tab.screenshot("overview");
    leave_overview(tab, hand, "#begin");
    for chapter in 1..=ATTEMPTS.len() {
        take_chapter(tab, hand, chapter);
    }
    assert_eq!(tab.get("isOverview()"), true);
    tab.screenshot("overview-solved");
    tab.open(&tab.url.clone());
    assert_eq!(tab.text("chapters").matches('✓').count(), ATTEMPTS.len());
}

#[test]
#[ignore = "slow"]
fn clicks_complete_the_course_in_the_file_on_a_phone() {
    let Some(mut tab) = Tab::of_file() else { return };
    tab.resize(PHONE);
    tab.open(&tab.url.clone());
    take_course(&mut tab, Tab::click);
}

#[test]
#[ignore = "slow"]
fn keys_complete_the_served_course_on_a_laptop() {
    let server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    take_course(&mut tab, keyboard);
}

#[test]
#[ignore = "slow"]
fn chapter_plays_in_motion_on_a_phone_held_sideways() {
    let server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    tab.prefer(&[]);
    tab.resize([740, 360]);
    leave_overview(&mut tab, Tab::click, "[href='#course-rules-1']");
    take_chapter(&mut tab, Tab::click, 6);
    tab.get("history.back()");
    tab.wait_until("scene.name === 'course-rules-task'");
    tab.click("#home");
    tab.wait_until("isOverview()");
    assert_eq!(tab.text("chapters").matches('✓').count(), 1);
}

#[test]
#[ignore = "slow"]
fn shared_link_of_a_task_keeps_the_attempt() {
    let server = serve();
    let Some(mut tab) = Tab::of_server(&server) else { return };
    tab.open(&format!("{}#course-copy-task", tab.url));
    for (action, title) in [("put 1", "Task"), ("wipe 1", "Solved")] {
        attempt(&mut tab, Tab::click, action);
        tab.click("#share");
        let link = tab.get("$('link').value");
        tab.get("localStorage.clear()");
        tab.open(link.as_str().unwrap());
        tab.assert_shows("title", title);
    }
    tab.click("#again");
    tab.assert_shows("title", "Task");
}

#[test]
fn each_task_names_an_exercise_that_exists() {
    let server = serve();
    let catalogue = http::send_request(server.addr, "POST", "/call", "\"catalogue\"").unwrap().json();
    let scripts = catalogue["course"].as_array().unwrap().iter().filter_map(|scene| scene["task"]["command"].as_str());
    assert_eq!(
        scripts.filter(|script| Path::new(env!("CARGO_MANIFEST_DIR")).join(script).is_file()).count(),
        ATTEMPTS.len()
    );
}
