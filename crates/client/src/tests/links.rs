//! Slow, silent and failing nodes.

use std::time::Duration;

use tokio::time::Instant;

use super::mock::{Act, Mock, PATIENCE};
use crate::{Client, Request};

#[tokio::test]
async fn write_is_repeated_with_its_key_until_the_node_recovers() {
    let mock = Mock::start();
    let client = mock.client();
    client.put("warm", "").await.unwrap();
    mock.script([Act::Reply(503, Vec::new()), Act::Reply(504, Vec::new()), Act::Close, Act::Close]);
    client.put("a", "").await.unwrap();
    let key = |head: &String| head.lines().find(|line| line.starts_with("idempotency-key")).unwrap().to_owned();
    let keys: Vec<_> = mock.heads("POST /kv").iter().skip(1).map(key).collect();
    assert!(keys.len() == 5 && keys.iter().all(|key| *key == keys[0]), "{keys:?}");
}

#[tokio::test]
async fn large_request_outlasts_its_timeout_only_at_a_live_node() {
    let timeout = Duration::from_secs(1);
    let ask = async |script: Vec<Act>| {
        let mock = Mock::start();
        mock.script(script);
        mock.client().ask(&mock.addr, &Request::post("/kv", &"x".repeat(1 << 20).into()), timeout).await
    };
    let (slow, silent) = tokio::join!(ask(vec![Act::Slow(2 * timeout)]), ask(vec![Act::Delay, Act::Delay, Act::Delay]));
    assert!(slow.is_ok() && silent.is_err(), "{slow:?} {silent:?}");
}

#[tokio::test]
async fn watch_leaves_node_that_ignores_its_probe() {
    let mock = Mock::start();
    let other = Mock::start();
    mock.script((0..10).map(|_| Act::Stall));
    other.script([Act::Stall]);
    let mut client = Client { timeout: Duration::from_secs(1), ..mock.client() };
    client.nodes.push(other.addr.clone());
    let mut watch = client.watch("a", None).await.unwrap();
    watch.probe_after = Duration::from_millis(50);
    watch.idle_timeout = 2 * PATIENCE;
    let start = Instant::now();
    while other.connections() == 0 {
        assert!(start.elapsed() < PATIENCE, "the watch stays at the silent node");
        assert!(tokio::time::timeout(Duration::from_millis(10), watch.next()).await.is_err());
    }
    assert!(!mock.heads("GET /livez").is_empty());
}
