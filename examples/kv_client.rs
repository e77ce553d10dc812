//! Shows the client of the store: put, get, compare-and-set and a watch. To run it, start a cluster and pass its addresses:
//!
//!     netbelt cluster up
//!     cargo run --example kv_client 127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003

use anyhow::{Context, bail, ensure};
use netbelt::client::{Client, Condition, Error};

#[tokio::main(flavor = "current_thread")]
#[expect(clippy::print_stdout)]
async fn main() -> anyhow::Result<()> {
    let nodes: Vec<String> = std::env::args().skip(1).collect();
    ensure!(!nodes.is_empty(), "usage: kv_client HOST:PORT...");
    let client = Client::new(nodes);
    let mut watch = client.watch("demo/", None).await?;

    client.put("demo/colour", "green").await?;
    let item = client.get("demo/colour").await?.context("another client has deleted the key")?;
    println!("{} is {} at version {}", item.key, item.value, item.version);

    match client.put_if("demo/colour", "blue", Condition::Value("red")).await {
        Err(Error::ConditionFailed(why)) => println!("red -> blue: {why}"),
        other => bail!("unexpected result: {other:?}"),
    }
    let item = client.put_if("demo/colour", "blue", Condition::Value("green")).await?;
    println!("green -> blue: version {}", item.version);

    // The watch receives both writes, even if its node fails meanwhile.
    for _ in 0..2 {
        let change = watch.next().await?;
        println!("watch: {} = {:?} at version {}", change.key, change.value, change.version);
    }
    Ok(())
}
