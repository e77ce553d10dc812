//! `raft-ctl set`, `cas`, `get`, `del` and `list`.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use clap::ArgAction;
use netbelt_base::escape::{escaped_bytes, harmless_bytes};
use netbelt_cli::{Failure, Output, args};
use netbelt_client::binary::with_bytes;
use netbelt_client::{Client, Condition, Item, LeaseId, Lifetime};
use netbelt_wire::defaults::{LIST_LIMIT, MAX_LIST_LIMIT};
use serde_json::{Value, json};

use super::failure::of_write;
use super::input::{self, key};
use super::spool::Spool;
use crate::tools::remedies::of_client;

#[derive(Debug, clap::Args)]
pub(super) struct Set {
    /// Key of 1 to 1024 bytes
    #[arg(value_parser = key())]
    key: OsString,
    /// Value of at most 1 MiB; - reads it from stdin
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    /// Set the key only if it does not exist
    #[arg(long, conflicts_with = "if_version")]
    if_absent: bool,
    /// Change the key only if it has this version
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    #[command(flatten)]
    lifetime: LifetimeOptions,
}

#[derive(Debug, clap::Args)]
pub(super) struct Cas {
    /// The key
    #[arg(value_parser = key())]
    key: OsString,
    /// Expected value
    #[arg(allow_negative_numbers = true)]
    old: OsString,
    /// New value; - reads it from stdin
    #[arg(allow_negative_numbers = true)]
    new: OsString,
    #[command(flatten)]
    lifetime: LifetimeOptions,
}

#[derive(Clone, Copy, Debug, clap::Args)]
struct LifetimeOptions {
    /// Delete the key after this time, unless it is set again
    #[arg(long, value_name = "DURATION", value_parser = args::duration, conflicts_with = "lease")]
    ttl: Option<Duration>,
    /// Delete the key when this lease ends; exit 1 if it has ended
    #[arg(long, value_name = "ID")]
    lease: Option<LeaseId>,
}

#[derive(Debug, clap::Args)]
#[command(disable_version_flag = true)]
pub(super) struct Get {
    /// The key
    #[arg(value_parser = key())]
    key: OsString,
    /// Print exactly the bytes of the value, without a newline
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    read: ReadOptions,
}

#[derive(Debug, clap::Args)]
pub(super) struct Del {
    /// The key
    #[arg(value_parser = key())]
    key: OsString,
    /// Change the key only if it has this version
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// Atomically delete all keys that start with KEY; exit 0 even if there is none
    #[arg(long, conflicts_with = "if_version")]
    prefix: bool,
}

#[derive(Debug, clap::Args)]
#[command(disable_version_flag = true)]
pub(super) struct List {
    /// Print only keys with this prefix
    #[arg(default_value = "")]
    prefix: OsString,
    /// Maximum number of keys [default: all]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Print only the keys
    #[arg(long)]
    keys: bool,
    #[command(flatten)]
    read: ReadOptions,
}

#[derive(Debug, clap::Args)]
struct ReadOptions {
    /// Read the store as it was at this version; exit 1 if the history no longer has it
    #[arg(long = "version", value_name = "VERSION")]
    at: Option<u64>,
    /// Read the data of one node, which may be stale; works without a leader
    #[arg(long)]
    stale: bool,
    /// Print the version of raft-ctl
    #[arg(short = 'V', action = ArgAction::Version)]
    program_version: Option<bool>,
}

pub(super) async fn set(client: &Client, options: Set, output: &Output) -> Result<(), Failure> {
    let condition =
        if options.if_absent { Some(Condition::Absent) } else { options.if_version.map(Condition::Version) };
    let condition = condition.unwrap_or(Condition::Always);
    put(client, options.key.as_bytes(), options.value, condition, options.lifetime, output).await
}

pub(super) async fn cas(client: &Client, options: Cas, output: &Output) -> Result<(), Failure> {
    let condition = Condition::Value(options.old.as_bytes());
    put(client, options.key.as_bytes(), options.new, condition, options.lifetime, output).await
}

async fn put(
    client: &Client,
    key: &[u8],
    value: OsString,
    condition: Condition<'_>,
    LifetimeOptions { ttl, lease }: LifetimeOptions,
    output: &Output,
) -> Result<(), Failure> {
    let lifetime = ttl.map(Lifetime::Ttl).or(lease.map(Lifetime::Lease)).unwrap_or(Lifetime::Unlimited);
    let item = client.put_with(key, input::value(value).await?, condition, lifetime).await.map_err(of_write)?;
    output.result(&item, || format!("ok, version {}", item.version))
}

pub(super) async fn get(mut client: Client, options: &Get, output: &Output) -> Result<(), Failure> {
    if options.raw && output.is_json() {
        return Err(Failure::usage("--raw cannot be used with --json"));
    }
    client.stale = options.read.stale;
    let key = options.key.as_bytes();
    let item = client.get_at(key, options.read.at).await.map_err(of_client)?.ok_or_else(|| not_found(key))?;
    if options.raw {
        output.bytes(&item.value)
    } else if output.is_json() || io::stdout().is_terminal() {
        output.result(&item, || harmless_bytes(&item.value))
    } else {
        output.bytes(&[&item.value[..], b"\n"].concat())
    }
}

pub(super) async fn delete(client: &Client, options: &Del, output: &Output) -> Result<(), Failure> {
    let key = options.key.as_bytes();
    if options.prefix {
        let deleted = client.delete_prefix(key).await.map_err(of_write)?;
        output.result(&pair("prefix", key, "deleted", deleted), || deleted.map_or("deleted".into(), deleted_keys))
    } else if client.delete(key, options.if_version).await.map_err(of_write)? {
        output.result(&pair("key", key, "deleted", true), || format!("deleted {}", escaped_bytes(key)))
    } else {
        Err(not_found(key))
    }
}

pub(super) fn deleted_keys(count: u64) -> String {
    format!("{count} {} deleted", if count == 1 { "key" } else { "keys" })
}

fn not_found(key: &[u8]) -> Failure {
    Failure::not_found(format!("key not found: {}", escaped_bytes(key)))
}

/// Lists the keys at one version. The pages are spooled, because a slow reader would let the store compact that version.
pub(super) async fn list(mut client: Client, options: &List, output: &Output) -> Result<(), Failure> {
    client.stale = options.read.stale;
    let mut left = options.limit.unwrap_or(usize::MAX);
    let mut after = None;
    let mut version = options.read.at;
    let most = if options.limit.is_some() { LIST_LIMIT } else { MAX_LIST_LIMIT };
    let mut spool = Spool::new(output);
    while left > 0 {
        let prefix = options.prefix.as_bytes();
        let limit = left.min(most);
        let page = if options.keys {
            client.page_of_keys(prefix, after.as_deref(), limit, version).await
        } else {
            client.page(prefix, after.as_deref(), limit, version).await
        };
        let page = page.map_err(of_client)?;
        let line = |item: &Item| match (output.is_json(), options.keys) {
            (true, true) => pair("key", &item.key, "version", item.version).to_string(),
            (true, false) => serde_json::to_string(item).expect("an item is JSON"),
            (false, true) => escaped_bytes(&item.key),
            (false, false) => row(item),
        };
        let lines: String = page.items.iter().map(|item| line(item) + "\n").collect();
        spool.add(lines).await?;
        left = if page.next.is_some() { left.saturating_sub(page.items.len()) } else { 0 };
        after = page.next;
        version = page.version;
    }
    spool.print().await
}

/// Returns an object with a field for `bytes`, followed by another field.
fn pair(name: &str, bytes: &[u8], other: &str, value: impl Into<Value>) -> Value {
    let mut object = with_bytes(json!({}), name, bytes);
    object[other] = value.into();
    object
}

pub(super) fn row(item: &Item) -> String {
    format!("{}\t{}", escaped_bytes(&item.key), escaped_bytes(&item.value))
}
