//! Walks the routes of the OpenAPI document with each HTTP method, and the methods of etcd's API.

use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::{APP, Attempt, base64, grant, node_with_users};
use crate::raft::etcd::gateway_paths;

/// The requests that need no login.
const PUBLIC: [&str; 9] = [
    "GET /health",
    "GET /livez",
    "GET /livez/serializable_read",
    "GET /metrics",
    "GET /readyz",
    "GET /readyz/{check}",
    "GET /version",
    "POST /v3/auth/authenticate",
    "POST /v3/cluster/member/list",
];
/// The further requests that a user may send without a permission.
const FOR_USERS: [&str; 11] = [
    "GET /",
    "GET /events",
    "GET /leader",
    "GET /members",
    "GET /openapi.json",
    "GET /status",
    "POST /leases",
    "POST /v3/lease/grant",
    "POST /v3/lease/timetolive",
    "POST /v3/maintenance/alarm",
    "POST /v3/maintenance/status",
];
const METHODS: [Method; 6] = [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
/// Is part of a foreign key and of its value.
const SECRET: &str = "zanzibar";

/// Returns each route's name, whether it exists, and a valid request that aims at the key `SECRET/1` or at its lease.
fn own_routes(lease: &str) -> Vec<(String, bool, Attempt)> {
    let document = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../schemas/raft-node.openapi.json")).unwrap();
    let document: Value = serde_json::from_slice(&document).unwrap();
    let mut routes = Vec::new();
    for (route, operations) in document["paths"].as_object().unwrap() {
        for method in METHODS {
            let documented = if method == Method::HEAD { Method::GET } else { method.clone() };
            let operation = &operations[documented.as_str().to_lowercase()];
            let name = format!("{documented} {route}");
            let query = match &*name {
                "DELETE /kv" => format!("?prefix={SECRET}"),
                "DELETE /locks/{name}" => format!("?lease={lease}"),
                _ => String::new(),
            };
            let body = match (&*name, &operation["requestBody"]["content"]["application/json"]["example"]) {
                ("POST /locks/{name}", _) => json!({ "lease": lease }).to_string(),
                (_, Value::Null) => String::new(),
                (_, example) => example.to_string(),
            };
            let path =
                route.replace("{key}", &format!("{SECRET}/1")).replace("{lease}", lease).replace("{name}", SECRET);
            let path = path.replace("{id}", "n1").replace("{check}", "serializable_read") + &query;
            routes.push((name, !operation.is_null(), Attempt { body, ..Attempt::new(method, path) }));
        }
    }
    routes
}

/// Like [`own_routes`].
fn etcd_routes(lease: &str) -> impl Iterator<Item = (String, bool, Attempt)> {
    gateway_paths().map(move |path| {
        let key = base64(&format!("{SECRET}/1"));
        let body = match path {
            "kv/range" | "kv/put" | "kv/deleterange" | "lock/unlock" => json!({ "key": key }),
            "kv/txn" => json!({ "compare": [{ "key": key }] }),
            "watch" => json!({ "create_request": { "key": key } }),
            "lease/grant" => json!({ "TTL": 60 }),
            "lease/revoke" | "lease/keepalive" | "lease/timetolive" => json!({ "ID": lease }),
            "lock/lock" | "election/campaign" => json!({ "name": base64(SECRET), "lease": lease }),
            "election/leader" | "election/observe" => json!({ "name": base64(SECRET) }),
            "election/proclaim" | "election/resign" => {
                json!({ "leader": { "name": base64(SECRET), "key": key, "rev": 2, "lease": lease } })
            }
            "auth/authenticate" => json!({ "name": "app", "password": "app" }),
            "auth/user/get" => json!({ "name": "root" }),
            "auth/role/get" => json!({ "role": "root" }),
            _ => json!({}),
        };
        (format!("POST /v3/{path}"), true, Attempt::etcd(path, &body))
    })
}

#[tokio::test]
async fn each_route_is_closed_unless_it_is_listed_here() {
    let node = node_with_users(&["app/"]).await;
    let (decimal, hex) = grant(&node).await;
    let key = format!("{SECRET}/1");
    Attempt::post("/kv", &json!({ "key": key, "value": SECRET, "lease": hex })).administer(&node).await;
    let contents =
        async || (Attempt::get("/kv").administer(&node).await, Attempt::get("/users").administer(&node).await);
    let before = contents().await;

    let mut wrong = Vec::new();
    for (name, exists, attempt) in own_routes(&hex).into_iter().chain(etcd_routes(&decimal)) {
        for user in [None, APP] {
            let attempt = attempt.clone().by(user);
            let response = if matches!(&*name, "GET /events" | "POST /v3/watch") {
                attempt.open(&node).await.until(&["event-stream", "created"]).await.to_owned()
            } else {
                let (status, body) = attempt.send(&node).await;
                format!("HTTP/1.1 {status} {body}")
            };
            let status = StatusCode::from_bytes(&response.as_bytes()[9..12]).unwrap();
            let is_denied = matches!(status.as_u16(), 401 | 403)
                || ["etcdserver: permission denied", "etcdserver: user name is empty"]
                    .iter()
                    .any(|text| response.contains(text));
            let is_right = if !exists {
                is_denied || status == StatusCode::METHOD_NOT_ALLOWED
            } else if PUBLIC.contains(&&*name) || (user.is_some() && FOR_USERS.contains(&&*name)) {
                // The program supplies the document, so this node has none.
                !is_denied && (status.is_success() || name == "GET /openapi.json")
            } else {
                is_denied
            };
            if !is_right || [SECRET, &base64(SECRET), &base64(&key)].iter().any(|text| response.contains(text)) {
                wrong.push(format!("{} {} by {user:?}: {response}", attempt.method, attempt.path));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(contents().await, before);
}
