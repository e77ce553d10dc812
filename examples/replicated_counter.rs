//! Named counters as a durable service that survives the loss of one node in three.
//!
//! ```sh
//! cargo build --example replicated_counter
//! nodes='n1=127.0.0.1:7301 n2=127.0.0.1:7302 n3=127.0.0.1:7303'
//! for id in n1 n2 n3; do target/debug/examples/replicated_counter $id $nodes & done
//! curl -d '{"name":"visits","add":5}' 127.0.0.1:7301/command
//! curl -d '"visits"' 127.0.0.1:7302/query
//!
//! target/debug/examples/replicated_counter simulate
//! ```

#![expect(clippy::print_stdout, reason = "the example shows its result")]

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use netbelt::service::{CallError, Config, NodeId, Service, StateMachine, Workload, simulate};
use serde::{Deserialize, Serialize};

#[derive(Default)]
struct Counters(BTreeMap<String, i64>);

#[derive(Serialize, Deserialize)]
struct Change {
    name: String,
    add: i64,
}

impl StateMachine for Counters {
    type Command = Change;
    /// The new value, or `None` if it would overflow.
    type Output = Option<i64>;
    type Query = String;
    type Reply = i64;
    type Snapshot = BTreeMap<String, i64>;

    fn apply(&mut self, Change { name, add }: Change) -> Option<i64> {
        let value = self.0.entry(name).or_default();
        *value = value.checked_add(add)?;
        Some(*value)
    }

    fn query(&self, name: &String) -> i64 {
        self.0.get(name).copied().unwrap_or_default()
    }

    fn snapshot(&self) -> Self::Snapshot {
        self.0.clone()
    }

    fn restore(&mut self, snapshot: Self::Snapshot) {
        self.0 = snapshot;
    }
}

impl Workload for Counters {
    fn any_command(random: u64) -> Change {
        Change { name: Self::any_query(random), add: (random / 3 % 100) as i64 }
    }

    fn any_query(random: u64) -> String {
        format!("c{}", random % 3)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match std::env::args().skip(1).collect::<Vec<_>>().as_slice() {
        [word] if word == "simulate" => println!("10 seeds, no fault: {}", simulate::<Counters>(0..10)?),
        [id, nodes @ ..] => serve(id.parse()?, nodes).await?,
        [] => bail!("usage: replicated_counter ID ID=HOST:PORT... | simulate"),
    }
    Ok(())
}

async fn serve(id: NodeId, nodes: &[String]) -> Result<()> {
    let mut peers = BTreeMap::new();
    for node in nodes {
        let (id, addr) = node.split_once('=').context("write each node as ID=HOST:PORT")?;
        peers.insert(id.parse()?, addr.to_owned());
    }
    let listen = peers.get(&id).context("the list of nodes lacks this node")?;
    let mut config = Config::new("counter", id, listen, format!("{id}.counter"));
    config.peers = peers;
    let service = Service::<Counters>::start(config).await?;

    // A query has no effect, so it is safe to repeat.
    while let Err(error) = service.query(&"starts".to_owned()).await {
        eprintln!("{id} waits: {error}");
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    match service.apply(&Change { name: "starts".to_owned(), add: 1 }).await {
        Ok(starts) => println!("{id} ready on {}, start number {}", service.addr(), starts.context("too many starts")?),
        Err(CallError::OutcomeUnknown { .. }) => println!("{id} ready on {}, perhaps not counted", service.addr()),
        Err(error) => println!("{id} ready on {}, not counted: {error}", service.addr()),
    }
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = service.failed() => {}
    }
    Ok(service.stop().await?)
}
