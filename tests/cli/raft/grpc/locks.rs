//! The queue of a lock, when calls are cancelled, observers are many, or the keys move to another cluster.

use serde_json::json;

use super::client::{Grpc, Proto, proto};
use crate::common::{TestNode, data_dir, eventually, raft_ctl, run};

const LOCK: &str = "v3lockpb.Lock/Lock";

/// Starts a node with the leases 1 to 3, of which 3 holds the lock `a`.
async fn with_holder(dir: &tempfile::TempDir) -> (TestNode, Grpc) {
    let node = TestNode::alone(dir.path());
    node.set("a/owner", "not in the queue");
    let grpc = Grpc::connect(node.addr).await.unwrap();
    for lease in 1..=3 {
        grpc.call("Lease/LeaseGrant", &Proto::default().with_number(1, 600).with_number(2, lease)).await.unwrap();
    }
    grpc.call(LOCK, &proto(1, "a").with_number(2, 3)).await.unwrap();
    (node, grpc)
}

fn take(node: &TestNode, lease: u64) -> u16 {
    node.request("POST", "/locks/a?timeout=1ms", &json!({ "lease": format!("{lease:016x}") }).to_string()).status
}

#[tokio::test]
async fn cancelled_waiter_leaves_the_queue() {
    let dir = data_dir();
    let (node, grpc) = with_holder(&dir).await;
    let has_status = |status| {
        let addr = node.addr;
        let look = move || (crate::common::http::get(addr, "/kv/a/1").unwrap().status == status).ok_or(status);
        tokio::task::spawn_blocking(move || eventually("the waiter's key", look))
    };
    let request = proto(1, "a").with_number(2, 1);
    tokio::select! {
        result = grpc.call(LOCK, &request) => panic!("{result:?}"),
        waits = has_status(200) => waits.unwrap(),
    }
    has_status(404).await.unwrap();
    assert_eq!(take(&node, 3), 200);
}

#[tokio::test]
#[ignore = "slow"]
async fn observers_leave_room_for_contenders() {
    let dir = data_dir();
    let (node, grpc) = with_holder(&dir).await;
    let mut observers = Vec::new();
    for _ in 0..1000 {
        let mut observer = grpc.open("v3electionpb.Election/Observe", &proto(1, "a")).await.unwrap();
        assert_eq!(observer.next().await.unwrap().unwrap().get(2).text(1), "a/3");
        observers.push(observer);
    }
    assert_eq!([3, 1].map(|lease| take(&node, lease)), [200, 423]);
}

#[tokio::test]
async fn import_keeps_the_order_of_the_queue() {
    let dirs = [(); 2].map(|()| data_dir());
    let (source, _) = with_holder(&dirs[0]).await;
    let target = TestNode::alone(dirs[1].path());
    assert_eq!([2, 1].map(|lease| take(&source, lease)), [423, 423]);
    let mut import = raft_ctl();
    import.env("XDG_STATE_HOME", dirs[1].path());
    import.args(["--nodes", &target.addr.to_string(), "import", "--json", &source.addr.to_string()]);
    let summary = run(import).expect(0).json();
    assert!(summary["event"] == "summary" && summary["interrupted"] == false && summary["keys"] == 4, "{summary}");
    assert_eq!([1, 2, 3].map(|lease| take(&target, lease)), [423, 423, 200]);
    target.request("DELETE", "/kv/a/3", "").expect(200);
    assert_eq!([1, 2].map(|lease| take(&target, lease)), [423, 200]);
}
