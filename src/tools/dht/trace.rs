//! The output of `--trace`: one line for each queried node.

use std::io::Write;

use netbelt_base::escape::escaped;
use netbelt_base::helpers::nanoseconds;
use netbelt_base::stdio;
use netbelt_cli::Output;
use netbelt_cli::measure::{microseconds, time};
use netbelt_protocols::kademlia::Hop;
use serde_json::json;

/// Prints one queried node. The JSON form goes to stdout. The text form goes to stderr, because stdout is reserved for the value.
pub(super) fn print_hop(hop: &Hop, output: &Output) {
    let client = hop.client.map(client);
    if output.is_json() {
        let json = json!({
            "event": "hop",
            "depth": hop.depth,
            "id": hop.id.map(|id| id.to_string()),
            "addr": hop.at.to_string(),
            "distance_bits": hop.distance,
            "asked_us": microseconds(nanoseconds(hop.asked)),
            "rtt_us": hop.took.map(|took| microseconds(nanoseconds(took))),
            "client": client,
            "nodes": hop.nodes,
            "has": hop.has,
        });
        let _ = output.line(&json.to_string()); // a write error is reported when the result is printed
        return;
    }
    let answer = match (hop.took, hop.has, hop.nodes) {
        (None, _, _) => "no answer".to_owned(),
        (Some(_), true, _) => "has it".to_owned(),
        (Some(_), false, 1) => "knows 1 node".to_owned(),
        (Some(_), false, nodes) => format!("knows {nodes} nodes"),
    };
    let line = format!(
        "hop {}  {:>5}  {:>8}  {:<8}  {:<21}  {answer}\n",
        hop.depth,
        hop.distance.map_or_else(|| "-".to_owned(), |bits| format!("2^{bits}")),
        hop.took.map_or_else(|| "-".to_owned(), |took| time(nanoseconds(took))),
        client.as_deref().map_or("-".into(), escaped),
        hop.at,
    );
    let _ = stdio::stderr().write_all(line.as_bytes()); // an error on stderr cannot be reported
}

/// Formats the name and version of a node's DHT software. By convention, the four bytes are two letters and two version numbers.
fn client([a, b, major, minor]: [u8; 4]) -> String {
    let name = [a, b].map(|byte| if byte.is_ascii_graphic() { char::from(byte) } else { '?' });
    format!("{}{} {major}.{minor}", name[0], name[1])
}
