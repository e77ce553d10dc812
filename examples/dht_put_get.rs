//! Starts a DHT of four nodes on loopback, stores a named and a large immutable value, and reads them with a second client.
//!
//! Run it with `cargo run --example dht_put_get`.
#![expect(clippy::print_stdout, reason = "the example shows its result")]

use netbelt::client::dht::{Client, Config, Node, NodeConfig, owner};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    // Each node joins through the nodes that already run.
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..4 {
        let config = NodeConfig::new("127.0.0.1:0", nodes.iter().map(|node| node.addr));
        nodes.push(Node::start(config).await?);
    }
    let mut config = Config::new(nodes.iter().map(|node| node.addr));
    config.listen = Some("127.0.0.1:0".to_owned());

    // Only this key can replace the named value. `owner::read_or_create` keeps a key in a file.
    let key = owner::generate()?;
    let writer = Client::join(config.clone()).await?;
    let address = writer.put(&key, "greeting", b"hello").await?;
    let numbers: String = (0..2000).map(|number| format!("{number} ")).collect();
    let id = writer.put_immutable(numbers.as_bytes()).await?;

    let reader = Client::join(config).await?;
    println!("{address} is {}", String::from_utf8(reader.get(&address).await?)?);
    println!("{id} has {} bytes", reader.get_immutable(id).await?.len());

    for node in &mut nodes {
        node.stop().await?;
    }
    Ok(())
}
