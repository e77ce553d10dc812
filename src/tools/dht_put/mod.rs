//! `dht-put`: stores a value under a name in a DHT.

use std::io::{IsTerminal, Write};

use serde_json::json;

use crate::command::stdio;
use crate::command::{Common, Failure, Output, Tool, signals};
use crate::dht::large;
use crate::kademlia::{Id, Item, Search, Store};
use crate::tools::dht::client::Client;
use crate::tools::dht::files;

mod args;
mod outcome;
mod store;
mod verdict;

pub use args::Args;
use args::{Action, Destination};
use store::PutResult;

impl Tool for Args {
    const NAME: &'static str = "dht-put";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        self.reach.check()?;
        let what = self.action()?; // do this before installing signal handlers, so that Ctrl-C can interrupt a blocked read
        signals::interruptible(async {
            if let (Action::Value(..), Some(file)) = (&what, &self.save) {
                files::save(file, &[])?; // if the `--save` file is not writable, fail before anything is stored
            }
            let client = Client::start(&self.reach, output).await?;
            let result = match what {
                Action::Announce(info_hash, port) => self.announce(&client, info_hash, port, output).await,
                Action::Value(place, value) => self.put(&client, place, &value, output).await,
            };
            client.finish().await;
            result
        })
        .await
    }
}

impl Args {
    async fn announce(
        &self,
        client: &Client,
        info_hash: Id,
        port: Option<u16>,
        output: &Output,
    ) -> Result<(), Failure> {
        let found = store::find(client, Search::Peers(info_hash)).await?;
        let (hops, enough) = (found.hops, store::required_copies(self.min_copies, &found.places));
        let stored = client.store(Store::Peer { info_hash, port }, found.places).await?;
        let result = json!({
            "info_hash": info_hash.to_string(),
            "port": port,
            "copies": stored.copies,
            "outcomes": outcome::outcomes(&stored),
            "hops": hops,
            "ms": client.elapsed_ms(),
        });
        output.result(&result, || format!("announced: {}", outcome::text(&stored)))?;
        verdict::check_copies(&stored, enough)
    }

    async fn put(&self, client: &Client, place: Destination, value: &[u8], output: &Output) -> Result<(), Failure> {
        let large::Stored { mut parts, value } = large::split(value);
        let live = std::io::stderr().is_terminal() && !output.is_json() && !self.common.quiet;
        store::parts(client, &parts, self.min_copies, live).await?;
        let (address, put) = match place {
            Destination::Immutable => {
                let item = Item::immutable(value);
                (item.target().to_string(), store::immutable(client, item, self.min_copies).await?)
            }
            Destination::Mutable { key, salt, address } => {
                (address, store::mutable(client, &key, salt, value, self.cas, self.min_copies).await?)
            }
        };
        let PutResult { item, found, stored } = &put;
        let (copies, ms) = (stored.copies, client.elapsed_ms());
        let result = json!({
            "address": address,
            "target": item.target().to_string(),
            "seq": item.seq(),
            "copies": copies,
            "outcomes": outcome::outcomes(stored),
            "hops": found.hops,
            "ms": ms,
        });
        if output.is_json() {
            output.line(&result.to_string())?;
        } else if !self.common.quiet {
            let _ = writeln!(stdio::stderr(), "{}, {ms} ms", outcome::text(stored)); // an error on stderr cannot be reported
        }
        verdict::check(client, &put, self.min_copies, self.cas).await?;
        if let Some(file) = &self.save {
            parts.push(put.item);
            files::save(file, &parts)?;
        }
        if output.is_json() { Ok(()) } else { output.line(&address) }
    }
}
