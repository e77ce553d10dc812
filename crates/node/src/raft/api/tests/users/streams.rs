//! What lasts longer than a permission.

use hyper::Method;
use serde_json::json;

use super::{APP, Attempt, base64, grant, node_with_users};

#[tokio::test]
async fn no_stream_delivers_a_change_after_a_revocation() {
    let revocations = [
        Attempt::etcd("auth/user/revoke", &json!({ "name": "app", "role": "app" })),
        Attempt::etcd("auth/user/changepw", &json!({ "name": "app", "password": "new" })),
        Attempt::new(Method::DELETE, "/users/app"),
    ];
    for revocation in revocations {
        let node = node_with_users(&["app/"]).await;
        let set =
            async |value| Attempt::post("/kv", &json!({ "key": "app/1", "value": value })).administer(&node).await;
        set("early").await;
        let watch = json!({ "create_request": { "key": base64("app/1"), "start_revision": 1 } });
        let mut streams = Vec::new();
        for attempt in [
            Attempt::get("/watch?prefix=app/&after=1"),
            Attempt::etcd("watch", &watch),
            Attempt::etcd("election/observe", &json!({ "name": base64("app") })),
        ] {
            let mut stream = attempt.by(APP).open(&node).await;
            let values = ["early", &base64("early")];
            let start = stream.until(&values).await;
            assert!(values.iter().any(|value| start.contains(value)), "{start}");
            streams.push(stream);
        }
        let (lease, _) = grant(&node).await;
        let lock = Attempt::etcd("lock/lock", &json!({ "name": base64("app"), "lease": lease }));
        let mut waiter = lock.by(APP).open(&node).await;
        while Attempt::get("/locks/app").administer(&node).await["waiters"] == json!([]) {}

        revocation.clone().administer(&node).await;
        set("later").await;
        for mut stream in streams {
            let values = ["later", &base64("later")];
            let all = stream.until(&[values[0], values[1], "canceled"]).await;
            assert!(!values.iter().any(|value| all.contains(value)), "{revocation:?}: {all}");
        }
        Attempt::new(Method::DELETE, "/kv/app/1").administer(&node).await;
        let outcome = waiter.until(&[]).await;
        assert!(
            outcome.starts_with("HTTP/1.1 401") || outcome.starts_with("HTTP/1.1 403"),
            "{revocation:?}: {outcome}"
        );
        node.stop.cancel();
    }
}
