//! `dht-get`: finds a value in a DHT and prints it.

use std::io::IsTerminal;

use bytes::Bytes;
use serde_json::json;

use crate::command::escape::harmless;
use crate::command::{Common, Failure, Kind, Output, Tool, signals};
use crate::dht::{self, large::Index, unquoted};
use crate::kademlia::{Found, Id, Item, Search};
use crate::tools::counted;
use crate::tools::dht::client::Client;
use crate::tools::dht::{files, large_value};
use crate::wire::hex;

mod args;

pub use args::Args;
use args::SearchTarget;

impl Tool for Args {
    const NAME: &'static str = "dht-get";

    fn common(&self) -> &Common {
        &self.common
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        self.reach.check()?;
        let (first, second) = match self.own_value() {
            Some(own) => (own, Some(self.search_target())),
            None => (self.search_target()?, None),
        };
        signals::interruptible(async {
            let client = Client::start(&self.reach, output).await?;
            let result = match (self.find(&client, first, output).await, second) {
                (Err(failure), Some(second)) if failure.kind == Kind::No => self.find(&client, second?, output).await,
                (result, _) => result,
            };
            client.finish().await;
            result
        })
        .await
    }
}

/// Returns the item that the search has found, or an error that explains why there is none. `is_bare` is true if the user gave only the
/// item's id. A mutable item cannot be verified from its id alone.
fn item_of(client: &Client, found: &Found, is_bare: bool) -> Result<Item, Failure> {
    if let Some(item) = &found.item {
        return Ok(item.clone());
    }
    let nodes = counted(found.answered as u64, "node");
    Err(match (found.forged, found.is_late) {
        (1.., _) => {
            let copies = counted(found.forged as u64, "node");
            let message = match is_bare {
                true => format!(
                    "cannot verify the value: {copies} returned data that does not match this id. If the value has an owner, ask for \
                     KEY/NAME"
                ),
                false => format!("found only forged values: {copies} returned data that the owner has not signed"),
            };
            Failure::new(Kind::Peer, message)
        }
        (0, true) => client.timeout_error("not found"),
        (0, false) if found.silent_closest > 0 => {
            let silent = counted(found.silent_closest as u64, "node");
            Failure::new(
                Kind::No,
                format!("not found: {nodes} answered without this value, and {silent} close to it did not answer"),
            )
        }
        (0, false) => Failure::new(Kind::No, format!("not found: {nodes} answered, but no node has this value")),
    })
}

impl Args {
    async fn find(&self, client: &Client, what: SearchTarget, output: &Output) -> Result<(), Failure> {
        match what {
            SearchTarget::Peers(info_hash) => self.peers(client, info_hash, output).await,
            SearchTarget::Item { target, salt } => self.item(client, target, salt, output).await,
        }
    }

    /// Finds and prints a value. `salt` is `None` if the user gave only the id of the value.
    async fn item(&self, client: &Client, target: Id, salt: Option<Bytes>, output: &Output) -> Result<(), Failure> {
        let is_bare = salt.is_none();
        let found =
            client.search(Search::Item { target, first: is_bare, salt: salt.unwrap_or_default() }, self.trace).await?;
        let item = item_of(client, &found, is_bare)?;
        if found.silent_closest > 0 {
            let silent = counted(found.silent_closest as u64, "node");
            tracing::warn!("{silent} close to this value did not answer, so a newer version may exist");
        } else if found.is_late && item.signed.is_some() {
            tracing::warn!("the search timed out before all nodes had answered, so a newer version may exist");
        }
        self.show(client, &found, item, output).await
    }

    async fn peers(&self, client: &Client, info_hash: Id, output: &Output) -> Result<(), Failure> {
        let found = client.search(Search::Peers(info_hash), self.trace).await?;
        let peers: Vec<_> = found.peers.iter().map(ToString::to_string).collect();
        if peers.is_empty() {
            return Err(match found.is_late {
                true => client.timeout_error("no host found"),
                false => Failure::new(Kind::No, "not found: no host has announced this torrent"),
            });
        }
        let result = json!({ "info_hash": info_hash.to_string(), "peers": peers, "hops": found.hops, "ms": client.elapsed_ms() });
        output.result(&result, || peers.join("\n"))
    }

    /// Prints the value of an item, or writes it to a file.
    async fn show(&self, client: &Client, found: &Found, item: Item, output: &Output) -> Result<(), Failure> {
        let (target, seq) = (item.target(), item.seq());
        let string = unquoted(&item.value);
        let index = match &string {
            Some(string) => Index::read(string).map_err(|damaged| Failure::new(Kind::Peer, damaged.to_string()))?,
            None => None,
        };
        let (mut items, mut value) = (vec![item], string.map(|string| string.to_vec()));
        if let Some(index) = index {
            let live = std::io::stderr().is_terminal() && !output.is_json() && !self.common.quiet;
            let client = client.clone();
            let search = move |search| {
                let client = client.clone();
                async move { client.search(search, false).await }
            };
            let whole = large_value::get(search, &index, live).await?;
            value = Some(whole.value);
            items.splice(..0, whole.parts);
        }
        if let Some(file) = &self.save {
            files::save(file, &items)?;
        }
        let bencoded = &items[items.len() - 1].value; // a value that is not a string is printed in bencode
        let bytes = value.as_deref().unwrap_or(bencoded);
        let out = self.out.as_deref().filter(|out| out.as_os_str() != "-");
        if let Some(out) = out {
            let failed = |error| Failure::local(format!("cannot write --out {}: {error}", out.display()));
            files::replace(out, bytes).map_err(failed)?;
        }
        if !output.is_json() {
            return match out {
                Some(_) => Ok(()),
                None if std::io::stdout().is_terminal() => output.line(&for_terminal(bytes)),
                None => output.bytes(bytes),
            };
        }
        let mut result = json!({
            "target": target.to_string(),
            "seq": seq,
            "bytes": bytes.len(),
            "copies": found.copies,
            "hops": found.hops,
            "ms": client.elapsed_ms(),
        });
        match (out, &value, std::str::from_utf8(bytes)) {
            (Some(out), ..) => result["out"] = json!(out.display().to_string()),
            (None, None, _) => {
                let damaged = |_| Failure::new(Kind::Peer, "the stored value is not valid bencode");
                result["value"] = dht::json(bencoded).map_err(damaged)?;
            }
            (None, Some(_), Ok(text)) => result["value"] = json!(text),
            (None, Some(_), Err(_)) => result["hex"] = json!(hex::of(bytes)),
        }
        result["silent"] = json!(found.silent_closest);
        output.line(&result.to_string())
    }
}

/// Formats a value for a terminal by escaping control characters. If the value is not UTF-8, also escapes all non-ASCII bytes.
fn for_terminal(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => harmless(text.strip_suffix('\n').unwrap_or(text)).into_owned(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}
