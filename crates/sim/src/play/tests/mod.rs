mod course;
mod picture;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde_json::{Value, json};

use super::player::{END, Player};
use crate::bully::script::BullyScript;
use crate::kademlia::script::DhtScript;
use crate::raft::script::RaftScript;
use crate::replica::script::ReplicaScript;
use crate::script::{Script, Scripted};
use crate::trace::Keep;

struct Page {
    player: Player,
    protocol: String,
    scene: Value,
    view: Value,
    requests: usize,
}

impl Page {
    fn open(name: &str, script: &str, at: u64) -> Self {
        let protocol = name.split('-').next().unwrap().to_owned();
        let view = json!({ "script": script, "at": at });
        let mut page = Self { player: Player::default(), protocol, scene: Value::Null, view, requests: 0 };
        page.view = page.ask(&json!("show"));
        page
    }

    fn of(scene: &Value, at: u64) -> Self {
        let protocol = scene.get("protocol").unwrap_or(&scene["name"]);
        Self {
            scene: scene["name"].clone(),
            ..Self::open(protocol.as_str().unwrap(), scene["script"].as_str().unwrap(), at)
        }
    }

    fn ask(&mut self, action: &Value) -> Value {
        let setup = json!({ "tab": 1, "protocol": self.protocol, "scene": self.scene });
        let play = json!({ "setup": setup, "script": self.view["script"], "at": self.view["at"], "action": action });
        let mut answer = json!({ "again": { "play": play } });
        while let Some(request) = answer.get("again") {
            answer = self.player.answer(request.to_string().as_bytes());
            self.requests += 1;
        }
        answer
    }

    fn act(&mut self, action: &Value) {
        self.view = self.ask(action);
        assert_eq!(self.view.get("error"), None, "{action}");
    }

    /// Adds lines, and returns the alerts.
    fn click(&mut self, lines: &str) -> String {
        self.act(&json!({ "lines": lines }));
        self.view["alerts"].to_string()
    }

    /// Checks that the undivided lines of `script` give the hash that the page shows.
    fn assert_hash_of(&self, script: &Value) {
        fn hash<S: Scripted>(text: &str) -> String {
            let mut script = Script::<S>::new(Keep::Hash);
            for line in text.lines() {
                script.run_line(1, line, &mut Vec::new()).expect(text);
            }
            script.nodes().hash()
        }
        let hash = match &*self.protocol {
            "raft" => hash::<RaftScript>,
            "bully" => hash::<BullyScript>,
            "dht" => hash::<DhtScript>,
            _ => hash::<ReplicaScript>,
        };
        assert_eq!(self.view["trace_hash"], hash(script.as_str().unwrap()), "{script}");
    }

    fn assert_saved_replays(&mut self) {
        let saved = self.ask(&json!("save"));
        self.assert_hash_of(&saved["saved"]);
    }
}

fn scenes() -> Vec<Value> {
    Player::default().answer(b"\"catalogue\"")["scenes"].as_array().unwrap().clone()
}

fn at_beginning(scene: &Value) -> Page {
    Page::of(scene, Page::of(scene, END).view["beginning"].as_u64().unwrap())
}

fn free(name: &str) -> Page {
    Page::of(scenes().iter().find(|scene| scene["name"] == name).unwrap(), END)
}

#[test]
#[ignore = "slow"]
fn lesson_can_be_saved_at_each_step_and_played_backwards() {
    for scene in scenes().iter().filter(|scene| scene["conclusion"].is_string()) {
        let mut page = at_beginning(scene);
        let mut earlier = Vec::new();
        while page.view["is_at_end"] == false {
            earlier.push(page.view.clone());
            page.act(&json!("forward"));
            page.assert_saved_replays();
        }
        page.assert_hash_of(&scene["script"]);
        while let Some(view) = earlier.pop() {
            page.act(&json!("back"));
            assert_eq!(page.view, view);
        }
    }
}

#[test]
#[ignore = "slow"]
fn random_clicks_give_the_view_and_the_hash_of_a_fresh_replay() {
    fn buttons(value: &Value) -> Vec<&str> {
        match value {
            Value::Array(items) => items.iter().flat_map(buttons).collect(),
            Value::Object(fields) => fields.values().flat_map(buttons).chain(value["lines"].as_str()).collect(),
            _ => Vec::new(),
        }
    }
    for (scene, seed) in scenes().iter().zip(0..) {
        let mut page = Page::of(scene, 5);
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        for _ in 0..200 {
            let all = buttons(&page.view);
            let number = rng.next_u64();
            let action = match rng.next_u32() % 12 {
                0 => json!("forward"),
                1 | 2 => json!("back"),
                3 => json!({ "lines": "heal" }),
                4..8 => json!({ "pass": number % (6 * page.view["pace_ms"].as_u64().unwrap()) }),
                _ => json!({ "lines": all[number as usize % all.len()] }),
            };
            page.act(&action);
        }
        page.assert_saved_replays();
        let fresh =
            Page::open(&page.protocol, page.view["script"].as_str().unwrap(), page.view["at"].as_u64().unwrap());
        assert_eq!(fresh.view, page.view);
    }
}

#[test]
fn quorum_prevents_the_split_brain_that_a_learner_causes() {
    for (name, splits) in [("bully", true), ("bully-quorum", false)] {
        let mut page = free(name);
        page.click("pass 2000\nisolate 5");
        let alerts: String = (0..100).map(|_| page.click("pass 50")).collect();
        assert_eq!(alerts.contains("Split brain"), splits, "{name}");
        assert_eq!(page.view["nodes"][3]["state"], "leader", "{name}");
    }
}

#[test]
fn quorum_prevents_the_lost_write_that_a_learner_causes() {
    for (name, loses) in [("replica", true), ("replica-quorum", false)] {
        let mut page = free(name);
        assert_eq!(page.view["nodes"][0]["state"], "leader", "{name}");
        let alerts = page.click("isolate 1\nput 1 a x\npass 16000\nput 2 a y\nput 3 a y\nheal\npass 8000");
        assert_eq!(alerts.contains("n1 acknowledged a=x"), loses, "{name}: {alerts}");
        assert!(page.view["nodes"][0]["facts"].to_string().contains("data: a=y"), "{name}");
    }
}

#[test]
fn log_shows_committed_stored_and_unsynced_entries() {
    let page = Page::open("raft", "nodes 3\nfire 1 election\ndeliver all\npropose 1 a\nhold-disk 1\npropose 1 b", END);
    assert_eq!(
        [0, 1, 2].map(|place| &page.view["nodes"][0]["log"][place]["status"]),
        ["committed", "stored", "unsynced"]
    );
}

#[test]
#[ignore = "slow"]
fn step_back_after_a_long_run_takes_one_request() {
    let mut page = Page::open("raft", "nodes 5\npause 5\npass 300000", END);
    assert!(std::mem::take(&mut page.requests) > 10);
    assert!(page.view["messages"].as_array().unwrap().len() < 50, "the queue of the paused node is bounded");
    page.act(&json!("back"));
    assert_eq!(page.requests, 1);
    page.assert_saved_replays();
}

#[test]
fn bad_script_gives_a_message() {
    let elected = |rest: &str| format!("nodes 3\nfire 1 election\ndeliver all\n{rest}");
    for (script, expected) in [
        (String::new(), "no commands"),
        ("pass 5".to_owned(), "no nodes yet"),
        ("nodes 10".to_owned(), "at most 9 nodes"),
        (elected("run 100"), "Line 4 of the script: unknown command 'run'"),
        (elected("pause 4"), "no node 4"),
        (elected("expect 1"), "FIELD=VALUE is missing"),
        (elected("elapse 3600000"), "messages in flight"),
        (elected("hold-disk 2\npropose 1 x\npass 3600000"), "stalled disk"),
        (elected(&"x".repeat(300)), "longer than 256"),
        (elected(&"heal\n".repeat(9000)), "at most 32 KiB"),
    ] {
        let error = Page::open("raft", &script, END).view["error"].to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let mut page = free("raft");
    assert!(page.ask(&json!({ "lines": "crash 1\nnonsense" }))["error"].is_string());
    assert_eq!(page.ask(&json!("show")), page.view);
}

#[test]
fn ignored_pre_vote_is_explained() {
    let page = Page::open("raft", "nodes 3\nfire 1 election\ndeliver all\nfire 2 election\ndeliver all", END);
    assert!(page.view.to_string().contains("n3 ignores the pre-vote of n2"), "{}", page.view);
}

#[test]
fn saved_runs_keep_their_hashes() {
    for (protocol, script, hash) in [
        ("raft", "nodes 5\npass 400\npropose 1 x\npropose 2 y\ncrash 2\npass 900", "aec69d33b02f7a55"),
        ("dht", "nodes 4\nrun 2000\nput 1 a x\npass 500", "72100dc1fe321a6f"),
    ] {
        assert_eq!(Page::open(protocol, script, END).view["trace_hash"], hash, "{protocol}");
    }
}
