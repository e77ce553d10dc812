//! Streams and connections that last longer than a permission.

use hyper::Method;
use netbelt_client::http::connection::Client;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{APP, Attempt, Stream, TIMEOUT, base64, grant, node_with_users};

#[tokio::test]
async fn no_stream_delivers_a_change_after_a_revocation() {
    let revocations = [
        Attempt::etcd("auth/user/revoke", &json!({ "name": "app", "role": "app" })),
        Attempt::etcd("auth/user/changepw", &json!({ "name": "app", "password": "new" })),
        Attempt::new(Method::DELETE, "/users/app"),
    ];
    for revocation in revocations {
        let node = node_with_users(&["app/"]).await;
        let (_, holder) = grant(&node).await;
        let key = format!("app/{holder}");
        let set = async |value| {
            Attempt::post("/kv", &json!({ "key": key, "value": value, "lease": holder })).administer(&node).await
        };
        set("early").await;
        let watch = json!({ "create_request": { "key": base64(&key), "start_revision": 1 } });
        let mut streams = Vec::new();
        for attempt in [
            Attempt::get("/watch?prefix=app/&after=0"),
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
        let queueing = async { while Attempt::get("/locks/app").administer(&node).await["waiters"] == json!([]) {} };
        tokio::time::timeout(TIMEOUT, queueing).await.unwrap();

        revocation.clone().administer(&node).await;
        set("later").await;
        for mut stream in streams {
            let values = ["later", &base64("later")];
            let all = stream.until(&[values[0], values[1], "canceled"]).await;
            assert!(!values.iter().any(|value| all.contains(value)), "{revocation:?}: {all}");
        }
        Attempt::new(Method::DELETE, format!("/kv/{key}")).administer(&node).await;
        let outcome = waiter.until(&[]).await;
        assert!(
            outcome.starts_with("HTTP/1.1 401") || outcome.starts_with("HTTP/1.1 403"),
            "{revocation:?}: {outcome}"
        );
        node.stop.cancel();
    }
}

#[tokio::test]
async fn connection_survives_a_refusal_that_precedes_the_body() {
    let node = node_with_users(&[]).await;
    let mut stream = Stream { socket: TcpStream::connect(node.addr).await.unwrap(), received: String::new() };
    let head = "POST /v3/kv/put HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n";
    stream.socket.write_all(head.as_bytes()).await.unwrap();
    // The node needs less time for its decision than for these calls.
    for _ in 0..3 {
        Attempt::get("/kv").send(&node).await;
    }
    stream.socket.write_all(b"{}GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
    let responses = stream.until(&["200 OK"]).await;
    assert!(responses.starts_with("HTTP/1.1 40") && responses.contains("200 OK"), "{responses}");
}

#[tokio::test]
async fn connection_checks_its_token_again_after_a_change_of_users() {
    let node = node_with_users(&["app/"]).await;
    let login =
        Attempt::etcd("auth/authenticate", &json!({ "name": "app", "password": "app" })).administer(&node).await;
    let token = login["token"].as_str().unwrap();
    let mut client = Client::connect(&node.addr.to_string(), "raft-node", None).await.unwrap();
    let mut status = async |token: &str| {
        let headers = [("authorization", token.to_owned())];
        client.ask(Method::POST, "/v3/lease/grant", r#"{"TTL":60}"#.into(), &headers, TIMEOUT).await.unwrap().status
    };
    assert_eq!(
        [status(token).await, status(&token.replace("user.", "user.A")).await, status(token).await],
        [200, 401, 200]
    );
    for step in ["auth/disable", "auth/enable"] {
        Attempt::etcd(step, &json!({})).administer(&node).await;
    }
    assert_eq!(status(token).await, 401);
}
