//! The client of the store, against a real node.

use std::assert_matches;
use std::time::Duration;

use netbelt::client::{Client, Condition, Error, Field, Lifetime, Op, OpResult, Relation, Span, Txn};

use crate::common::{TestNode, data_dir};

fn alone() -> (Client, TestNode, tempfile::TempDir) {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    (Client::new([node.addr.to_string()]), node, dir)
}

#[tokio::test]
async fn each_compare_holds_or_fails_as_its_field_says() {
    let (client, _node, _dir) = alone();
    let lease = client.grant(Duration::from_secs(3600)).await.unwrap().id;
    for key in ["other", "k"] {
        client.put(key, "").await.unwrap();
    }
    client.put("other", "").await.unwrap();
    client.put_with("k", b"\xff", Condition::Version(2), Lifetime::Lease(lease)).await.unwrap();
    let holds = async |relation, field| client.txn(&Txn::new().when("k", relation, field)).await.unwrap().succeeded;
    let exact = [Field::Value(b"\xff"), Field::Version(4), Field::Created(2), Field::Writes(2), Field::Lease(lease)];
    for field in exact.into_iter().chain([Field::Exists(true)]) {
        assert!(holds(Relation::Equal, field).await && !holds(Relation::NotEqual, field).await, "{field:?}");
    }
    assert!(holds(Relation::Less, Field::Version(5)).await && !holds(Relation::Greater, Field::Version(5)).await);
}

#[tokio::test]
async fn transaction_has_typed_result_for_each_operation() {
    let (client, _node, _dir) = alone();
    client.txn(&Txn::new().then(Op::put("a", "1")).then(Op::put("b", "2")).then(Op::put("c", "3"))).await.unwrap();
    let nested =
        Txn::new().when("a", Relation::Equal, Field::Exists(false)).otherwise(Op::get(Span::prefix("")).at(1).limit(2));
    let txn = Txn::new()
        .then(Op::put_with("a", "new", Lifetime::Ttl(Duration::from_secs(3600))).previous())
        .then(Op::delete(Span::range("b", Some(b"c"))).previous())
        .then(Op::txn(&nested));
    let result = client.txn(&txn).await.unwrap();
    let Some(
        [
            OpResult::Put { lease: Some(lease), previous: Some(replaced), .. },
            OpResult::Delete { deleted: 1, previous: deleted, .. },
            OpResult::Txn { succeeded: false, results, .. },
        ],
    ) = result.results.as_deref()
    else {
        panic!("{result:?}")
    };
    assert!(replaced.value == "1" && replaced.created == Some(1) && deleted[0].key == "b", "{result:?}");
    assert_matches!(&results[..], [OpResult::Get { items, more: true, .. }] if items[1].value == "2", "{results:?}");
    assert_eq!(client.lease(*lease).await.unwrap().unwrap().keys, ["a"]);
    assert!(client.revoke(*lease).await.unwrap() && !client.revoke(*lease).await.unwrap());
    let late = client.put_with("a", "", Condition::Always, Lifetime::Lease(*lease)).await;
    assert_matches!(late, Err(Error::NoLease(_)));
    assert_matches!(client.get_at("a", Some(9)).await, Err(Error::Future(3)));
}

#[tokio::test]
async fn long_list_shows_one_version_while_writes_go_on() {
    let (client, _node, _dir) = alone();
    let key = |number: u16| [&[0xff][..], &number.to_be_bytes()].concat();
    for batch in 0..11 {
        let txn = (0..100).fold(Txn::new(), |txn, number| txn.then(Op::put(key(batch * 100 + number), "")));
        client.txn(&txn).await.unwrap();
    }
    // The first and the last key are on different pages, and always have the same value.
    let write = async {
        for round in (0..).map(|round: u64| round.to_string()) {
            client.txn(&Txn::new().then(Op::put(key(0), &round)).then(Op::put(key(1099), &round))).await.unwrap();
        }
    };
    let read = async {
        let mut versions = std::collections::BTreeSet::new();
        while versions.len() < 10 {
            let page = client.list(b"\xff", None).await.unwrap();
            assert_eq!((page.items.len(), &page.items[0].value), (1100, &page.items[1099].value));
            versions.insert(page.version.unwrap());
        }
    };
    tokio::select! { () = write => {}, () = read => {} }
    assert_eq!(client.delete_prefix(b"\xff").await.unwrap(), Some(1100));
    assert_eq!(client.list("", Some(2)).await.unwrap().items.len(), 200);
}
