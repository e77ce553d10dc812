//! Requests and responses that exceed the room for messages on a node with 128 MiB of memory.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tokio::task::JoinSet;

use super::client::{Grpc, Proto, Responses, proto};
use super::floods::small_node;
use crate::common::http::Http;
use crate::common::{TestNode, data_dir};

const MEGABYTE: usize = 1_000_000;

fn key(number: usize) -> String {
    format!("k{number:04}")
}

fn all() -> Proto {
    proto(1, "k").with(2, "l")
}

/// Writes the keys in one transaction. A value repeats its key.
async fn fill(grpc: &Grpc, numbers: Range<usize>, size: usize) {
    let put = |number| proto(2, proto(1, key(number)).with(2, key(number).repeat(size / 5)));
    grpc.call("KV/Txn", &numbers.fold(Proto::default(), |txn, number| txn.with(2, put(number)))).await.unwrap();
}

/// Returns the numbers of the keys in `field`, after checking their values.
fn numbers(response: &Proto, field: u64, size: usize) -> Vec<usize> {
    let checked = |kv: &Proto| {
        assert!(kv.text(5) == kv.text(1).repeat(size / 5), "{}", kv.text(1));
        kv.text(1)[1..].parse().unwrap()
    };
    response.all(field).iter().map(checked).collect()
}

async fn only(mut responses: Responses) -> Proto {
    let response = responses.next().await.unwrap().unwrap();
    assert!(responses.next().await.unwrap().is_none());
    response
}

#[tokio::test]
async fn range_of_several_batches_honours_all_options() {
    let dir = data_dir();
    let Some(node) = small_node(&dir) else { return };
    let grpc = Grpc::connect(node.addr).await.unwrap();
    for hundred in (0..10).rev() {
        fill(&grpc, 100 * hundred..100 * hundred + 100, 1000).await;
    }
    let by_revision = (0..10).rev().flat_map(|hundred| 100 * hundred..100 * hundred + 100);
    for (request, expected, more) in [
        (all(), (0..1000).collect::<Vec<_>>(), 0),
        (all().with_number(3, 700), (0..700).collect(), 1),
        (all().with_number(5, 2).with_number(3, 400), (600..1000).rev().collect(), 1),
        (all().with_number(6, 3), by_revision.collect(), 0),
        (all().with_number(11, 8).with_number(3, 700), (300..1000).collect(), 0),
    ] {
        let response = grpc.call("KV/Range", &request).await.unwrap();
        assert_eq!((numbers(&response, 2, 1000), response.number(3), response.number(4)), (expected, more, 1000));
    }

    // Without chunks, the end of the connection ends the body.
    let mut gateway = Http::connect(node.addr).unwrap();
    let body = r#"{"key":"aw==","range_end":"bA=="}"#;
    gateway.send(format!("POST /v3/kv/range HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len())).unwrap();
    while !gateway.line().unwrap().is_empty() {}
    let listed: Value = serde_json::from_slice(&gateway.until_closed().unwrap()).unwrap();
    let keys = listed["kvs"].as_array().unwrap().iter().map(|kv| kv["key"].as_str().unwrap());
    assert!(keys.eq((0..1000).map(|number| STANDARD.encode(key(number)))) && listed["count"] == "1000");
}

#[tokio::test]
async fn count_of_each_page_follows_the_changes_between_pages() {
    let dir = data_dir();
    let Some(node) = small_node(&dir) else { return };
    let grpc = Grpc::connect(node.addr).await.unwrap();
    for hundred in 0..10 {
        fill(&grpc, 100 * hundred..100 * hundred + 100, 0).await;
    }
    let count_after = async |number, revision| {
        let page = proto(1, key(number) + "\0").with(2, "l").with_number(3, 100).with_number(4, revision);
        grpc.call("KV/Range", &page).await.unwrap().number(4)
    };
    assert_eq!([count_after(0, 0).await, count_after(100, 0).await], [999, 899]);
    fill(&grpc, 990..1020, 0).await;
    grpc.call("KV/DeleteRange", &proto(1, key(150)).with(2, key(206))).await.unwrap();
    assert_eq!([count_after(200, 11).await, count_after(300, 0).await, count_after(400, 11).await], [799, 719, 599]);
    grpc.call("KV/DeleteRange", &proto(1, key(450)).with(2, key(506))).await.unwrap();
    assert_eq!(count_after(500, 0).await, 514);
}

#[tokio::test]
async fn large_calls_wait_for_room_and_each_write_is_answered() {
    let dir = data_dir();
    let Some(node) = small_node(&dir) else { return };
    let grpc = Grpc::connect(node.addr).await.unwrap();
    let mut calls = JoinSet::new();
    for numbers in [0..6, 6..12] {
        for (grpc, number) in std::iter::repeat(grpc.clone()).zip(numbers) {
            calls.spawn(async move { fill(&grpc, number..number + 1, MEGABYTE).await });
        }
        std::mem::take(&mut calls).join_all().await;
    }
    for grpc in std::iter::repeat_n(grpc.clone(), 4) {
        calls.spawn(async move {
            let listed = grpc.call("KV/Range", &all()).await.unwrap();
            assert_eq!(numbers(&listed, 2, MEGABYTE), (0..12).collect::<Vec<_>>());
        });
    }
    std::mem::take(&mut calls).join_all().await;
    // Together, these results exceed the overdraft.
    for grpc in std::iter::repeat_n(grpc.clone(), 30) {
        let txn = proto(2, proto(2, proto(1, "x"))).with(2, proto(1, proto(1, key(0))));
        calls.spawn(async move { assert_eq!(grpc.call("KV/Txn", &txn).await.unwrap().get(3).get(1).number(4), 1) });
    }
    std::mem::take(&mut calls).join_all().await;
    for (grpc, number) in std::iter::repeat(grpc.clone()).zip(0..12) {
        calls.spawn(async move {
            let responses = grpc.open("KV/Put", &proto(1, key(number)).with_number(4, 1)).await.unwrap();
            assert_eq!(numbers(&only(responses).await, 2, MEGABYTE), [number]);
        });
    }
    calls.join_all().await;
}

#[tokio::test]
async fn unread_response_outlasts_a_compaction_of_its_revision() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let [grpc, lister, deleter] = [(); 3].map(|()| Grpc::connect(node.addr));
    let (grpc, lister, deleter) = tokio::try_join!(grpc, lister, deleter).unwrap();
    // The store returns at most 16 MiB with the result of a delete.
    for number in 0..19 {
        fill(&grpc, number..number + 1, MEGABYTE).await;
    }
    let listing = lister.open("KV/Range", &all().with_number(3, 3)).await.unwrap();
    let deleting = deleter.open("KV/DeleteRange", &all().with_number(3, 1)).await.unwrap();
    let revision = grpc.call("KV/Put", &proto(1, key(2))).await.unwrap().get(1).number(3);
    grpc.call("KV/Compact", &Proto::default().with_number(1, revision)).await.unwrap();
    assert_eq!(numbers(&only(listing).await, 2, MEGABYTE), [0, 1, 2]);
    assert_eq!(numbers(&only(deleting).await, 3, MEGABYTE), (0..19).collect::<Vec<_>>());
}
