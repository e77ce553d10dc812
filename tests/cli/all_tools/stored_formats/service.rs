//! The data directory of the library's `Service`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use netbelt::service::{Config, Service, StateMachine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::unpack;

/// The state machine of `examples/replicated_counter.rs`.
#[derive(Default)]
struct Counters(BTreeMap<String, i64>);

#[derive(Serialize, Deserialize)]
struct Change {
    name: String,
    add: i64,
}

impl StateMachine for Counters {
    type Command = Change;
    type Output = ();
    type Query = ();
    type Reply = BTreeMap<String, i64>;
    type Snapshot = BTreeMap<String, i64>;

    fn apply(&mut self, Change { name, add }: Change) {
        *self.0.entry(name).or_default() += add;
    }

    fn query(&self, (): &()) -> Self::Reply {
        self.0.clone()
    }

    fn snapshot(&self) -> Self::Snapshot {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: Self::Snapshot) {
        self.0 = snapshot;
    }
}

#[tokio::test]
async fn service_opens_snapshot_and_log() {
    assert_service_opens("0.2.0/service").await;
    assert_service_opens("0.3.0/service").await;
}

async fn assert_service_opens(sample: &str) {
    let dir = tempfile::tempdir().unwrap();
    unpack(sample, dir.path());
    // A service has no `--moved`, so its directory must look like the original.
    let file = dir.path().join("n1.counter/netbelt.json");
    let mut identity: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    identity["file"] = json!({ "inode": file.metadata().unwrap().ino(), "born": null });
    fs::write(&file, identity.to_string()).unwrap();

    let mut config = Config::new("counter", "n1".parse().unwrap(), "127.0.0.1:0", dir.path().join("n1.counter"));
    config.request_timeout = Duration::from_secs(60);
    let service = Service::<Counters>::start(config).await.unwrap();
    assert_eq!(json!(service.query(&()).await.unwrap()), json!({ "starts": 1, "grün": -2 }));
    service.stop().await.unwrap();
}
