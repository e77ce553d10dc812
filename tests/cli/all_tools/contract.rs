//! Tests of what scripts can expect from all three nodes. `tests/contract` checks the schemas.

use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::cluster::reserve_port;
use crate::common::http::{self, Http};
use crate::common::{Server, belt_view, bully_elect, data_dir, eventually, raft_ctl, raft_node, replica_node, run};

struct Node {
    server: Server,
    id: Value,
    /// The tool with the subcommand `status`.
    client: fn() -> Command,
    _dir: TempDir,
}

/// Starts a single node of each kind.
fn nodes() -> [Node; 3] {
    let start = |mut command: Command, client: fn() -> Command, id: Value| {
        let dir = data_dir();
        command.args(["--id", "7", "--listen", "127.0.0.1:0", "--json"]).current_dir(&dir);
        Node { server: Server::start(command), id, client, _dir: dir }
    };
    let mut classic_elector = bully_elect();
    classic_elector.arg("--no-quorum"); // its first term is 1
    [
        start(raft_node(), raft_ctl, json!("7")),
        start(replica_node(), replica_node, json!("7")),
        start(classic_elector, bully_elect, json!(7)),
    ]
}

fn first_line(mut command: Command, arguments: &[&str]) -> Value {
    command.args(arguments).arg("--json");
    serde_json::from_str(run(command).stdout.lines().next().unwrap()).unwrap()
}

#[track_caller]
fn standing(line: &Value) -> Value {
    let field = |name| line.get(name).unwrap_or_else(|| panic!("no {name} in {line}"));
    json!(["nodeId", "role", "leaderId", "term"].map(field))
}

#[test]
fn status_and_events_of_all_nodes_have_the_same_names() {
    for Node { server, id, client, _dir } in nodes() {
        let out = server.process.out.clone();
        let addr = server.addr.to_string();
        let leads = |event: &Value| event["role"] == "leader";
        let elected = eventually("a leader", || out.events().into_iter().find(leads).ok_or_else(|| out.text()));
        for line in [elected, first_line(client(), &["status", &addr])] {
            assert_eq!(standing(&line), json!([id, "leader", id, 1]));
        }
        for event in out.events() {
            assert_eq!(event["nodeId"], id, "{event}");
            assert!(event["role"].is_null() || standing(&event)[3].is_u64(), "{event}");
            humantime::parse_rfc3339(event["ts"].as_str().unwrap()).unwrap();
        }
        let view = first_line(belt_view(), &["--once", &addr]);
        assert_eq!((standing(&view["nodes"][0]), &view["leaderId"]), (json!(["7", "leader", "7", 1]), &json!("7")));

        let closed = format!("127.0.0.1:{}", reserve_port());
        assert_eq!(standing(&first_line(client(), &["status", &closed])), json!([null, "unreachable", null, null]));
    }
}

#[test]
fn request_under_raft_is_told_first_that_peers_use_their_own_protocol() {
    for Node { server, _dir, .. } in nodes() {
        for (method, path) in [("POST", "/raft/request-vote"), ("GET", "/raft/append-entries"), ("PUT", "/raft")] {
            let reply = http::send_request(server.addr, method, path, "").unwrap().expect(421);
            assert!(reply.error().starts_with("peers use netbelt's own protocol"), "{}", reply.error());
        }
        server.process.err.line_with("refused a client at 127.0.0.1: peers use");
        http::get(server.addr, "/rafts").unwrap().expect(404);
    }
}

/// Checks `part` of an OpenAPI document against what openapi-generator needs. `tests/contract/api.sh` runs its clients.
fn assert_fits_typed_clients(part: &Value) {
    let types = part["type"].as_array().map_or(std::slice::from_ref(&part["type"]), Vec::as_slice);
    let types: Vec<&str> = types.iter().filter_map(Value::as_str).filter(|name| *name != "null").collect();
    assert!(types.len() <= 1, "a list of types loses objects and formats. Use anyOf, or no type for any JSON: {part}");
    assert!(types != ["integer"] || part["format"] == "int64", "without int64, an integer has 32 bits: {part}");
    assert!(types != ["number"] || part["format"] == "double", "without double, a number has 32 bits: {part}");
    match part {
        Value::Array(items) => items.iter().for_each(assert_fits_typed_clients),
        Value::Object(fields) => fields.values().for_each(assert_fits_typed_clients),
        _ => {}
    }
}

#[test]
fn node_serves_its_openapi_document_under_the_rules_of_status() {
    for Node { server, _dir, .. } in nodes() {
        let file =
            format!("{}/schemas/{}.openapi.json", env!("CARGO_MANIFEST_DIR"), server.ready["tool"].as_str().unwrap());
        let served = http::get(server.addr, "/openapi.json").unwrap().expect(200);
        assert!(served.body == std::fs::read(&file).unwrap(), "{file}");
        let document = served.json();
        assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"), "{file}");
        assert_fits_typed_clients(&document);
        let schemas = document["components"]["schemas"].as_object().unwrap();
        for name in schemas.keys() {
            assert!(
                !schemas.contains_key(&format!("New{name}")),
                "{file}: in Go, New{name} is the constructor of {name}"
            );
        }
        for (method, headers) in [("POST", &[][..]), ("HEAD", &[]), ("GET", &["origin: http://other.example"])] {
            let status = |path| Http::connect(server.addr).unwrap().request(method, path, headers, b"").unwrap().status;
            assert_eq!(status("/openapi.json"), status("/status"), "{method} {headers:?}");
        }
    }
}
