//! Shows the client of the store: put, get, a transaction, a failed condition, a lease, a watch and the members. To run it, start a
//! cluster and pass its addresses. If the cluster has a key, set `NETBELT_KEY_FILE`.
//!
//!     netbelt cluster up
//!     cargo run --example kv_client 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003

use std::time::Duration;

use anyhow::{Context, ensure};
use netbelt::client::{Client, Condition, Current, Field, Lifetime, Op, Relation, Txn};

#[tokio::main(flavor = "current_thread")]
#[expect(clippy::print_stdout)]
async fn main() -> anyhow::Result<()> {
    let nodes: Vec<String> = std::env::args().skip(1).collect();
    ensure!(!nodes.is_empty(), "usage: kv_client HOST:PORT...");
    let mut client = Client::new(nodes);
    if let Some(path) = std::env::var_os("NETBELT_KEY_FILE").filter(|path| !path.is_empty()) {
        client = client.with_key_file(path)?;
    }
    let mut watch = client.watch("demo/", None).await?;

    client.put("demo/todo", "paint").await?;
    let item = client.get("demo/todo").await?.context("another client has deleted the key")?;
    println!("{} at version {}", str::from_utf8(&item.value)?, item.version);

    // Moves the value to another key. The second attempt fails, because the first has changed the key.
    let txn = Txn::new()
        .when("demo/todo", Relation::Equal, Field::Version(item.version))
        .then(Op::delete("demo/todo"))
        .then(Op::put("demo/done", &item.value));
    for _ in 0..2 {
        println!("moved: {}", client.txn(&txn).await?.succeeded);
    }

    // A failed condition reports the state of the key.
    let result = client.compare_and_put("demo/done", "sweep", Condition::Absent, Lifetime::Unlimited).await?;
    if let Err(Current::Present { value, .. }) = result {
        println!("already done: {}", str::from_utf8(&value)?);
    }

    // This key ends with its lease, because the program does not keep the lease alive.
    let lease = client.grant(Duration::from_secs(1)).await?;
    client.put_with("demo/worker", "here", Condition::Always, Lifetime::Lease(lease.id)).await?;

    // The watch receives all five changes, even if its node fails meanwhile.
    for _ in 0..5 {
        let change = watch.next().await?;
        println!("watch: {:?} = {:?} at version {}", change.key, change.value, change.version);
    }

    for addr in client.members().await?.into_iter().filter_map(|member| member.addr) {
        let health = client.health(&addr).await;
        println!("{addr}: {}", health.map_or_else(|error| error.to_string(), |health| health.description));
    }
    Ok(())
}
