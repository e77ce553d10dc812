//! The guided course. Each step and each task becomes a scene whose script plays from its beginning to its end.

mod chapters;
mod parts;

use chapters::CHAPTERS;
use parts::Chapter;
use serde_json::{Value, json};

use super::goal::Rules;
use super::run::BEGINNING;

pub(super) fn scenes() -> Vec<Value> {
    CHAPTERS.iter().flat_map(scenes_of).collect()
}

fn scenes_of(Chapter { name, title, summary, protocol, steps, task }: &Chapter) -> Vec<Value> {
    let mut scenes = Vec::new();
    let mut past = String::new();
    let mut number = 0;
    for step in *steps {
        number += usize::from(step.name.is_none());
        let part = step.name.map_or_else(|| number.to_string(), str::to_owned);
        past = step.preparation.map_or(past, str::to_owned);
        scenes.push(json!({
            "name": format!("course-{name}-{part}"), "chapter": title, "protocol": protocol, "title": step.title,
            "introduction": step.text, "script": script(&past, step.lines), "focus": step.focus,
        }));
        past = format!("{past}; {}", step.lines);
    }
    scenes.push(json!({
        "name": format!("course-{name}-task"), "chapter": title, "protocol": protocol, "title": task.title,
        "introduction": task.text, "script": script(task.preparation, ""),
        "task": { "hint": task.hint, "wait_ms": task.wait_ms, "moral": task.moral, "command": task.command },
    }));
    scenes[0]["summary"] = json!(summary);
    scenes
}

fn script(preparation: &str, lines: &str) -> String {
    format!("{preparation}; {BEGINNING}; {lines}").replace("; ", "\n")
}

/// Returns `None` if the scene is not in the course.
pub(super) fn rules(scene: &str) -> Option<Rules> {
    let (name, part) = scene.strip_prefix("course-")?.split_once('-')?;
    let task = &CHAPTERS.iter().find(|chapter| chapter.name == name)?.task;
    Some(if part == "task" {
        Rules { buttons: task.buttons, goal: Some(task.goal) }
    } else {
        Rules { buttons: "", goal: None }
    })
}
