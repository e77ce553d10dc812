//! The client of a [staged restore](netbelt_protocols::kv::staging). The cluster changes only at the commit.

use std::collections::BTreeMap;
use std::mem;

use futures_util::future::join_all;
use hyper::{Method, StatusCode};
use netbelt_base::escape::escaped;
use netbelt_base::helpers::unix_time;
use netbelt_client::http::RESUME_TIME;
use netbelt_client::request::{Request, parse};
use netbelt_client::{Client, Error, Statuses};
use netbelt_protocols::kv::leases::SavedLease;
use netbelt_protocols::kv::record::{Item, Record};
use netbelt_protocols::kv::sizes::bytes_on_disk;
use netbelt_protocols::kv::staging::{Part, Plan, Ranks, Restore, Scope, Summary, memory_of_key, memory_of_leases};
use netbelt_wire::versions::{LONG, skip_target};
use serde::Deserialize;

use crate::bulk::retries;
use crate::bulk::retries::Retries;
use crate::bulk::writers::{OnDone, Writers};
use crate::disk::room::{self, DiskRoom};

/// More than the encoding of a key or a lease adds to its bytes.
pub(super) const ENTRY_BYTES: usize = 48;

/// What a first pass over the keys must find out.
#[derive(Debug, Default)]
pub(super) struct Census {
    pub(super) keys: u64,
    /// Without the leases.
    memory: u64,
    /// The size of the keys and values.
    bytes: usize,
    pub(super) versions: Vec<u64>,
}

impl Census {
    pub(super) fn count(&mut self, key: &[u8], record: &Record) {
        self.keys += 1;
        self.bytes += key.len() + record.current.value.len();
        self.memory += memory_of_key(key.len(), record.current.value.len(), record.lease.is_some());
        self.versions.push(record.created);
        self.versions.extend(Some(record.current.version).filter(|version| *version != record.created));
    }

    /// Returns what the keys and this many leases count against `--max-data`.
    pub(super) const fn memory(&self, leases: usize) -> u64 {
        self.memory + memory_of_leases(leases)
    }
}

/// The reason why a cluster does not take a restore.
#[derive(Debug)]
pub(super) enum Refused {
    NotEmpty,
    TooLarge { needed: u64, limit: u64 },
    Client(Error),
}

impl From<Error> for Refused {
    fn from(error: Error) -> Self {
        Self::Client(error)
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
struct Committed {
    version: u64,
    written: u64,
    deleted: u64,
    kept: u64,
}

pub(super) struct Upload<'a> {
    client: &'a Client,
    id: u64,
    ranks: Ranks,
    writers: Writers,
    part: Part,
    part_bytes: usize,
    parts: u64,
}

impl<'a> Upload<'a> {
    /// `skip_to` is as in [`Plan`]. `on_done` is called for each key that is staged.
    pub(super) async fn begin(
        client: &'a Client,
        statuses: &Statuses,
        (census, leases): (Census, usize),
        scope: Scope,
        skip_to: u64,
        on_done: &OnDone,
    ) -> Result<Self, Refused> {
        check_disks(client, statuses, bytes_on_disk(census.keys as usize, census.bytes, leases)).await?;
        // A short target would skip nothing in a store with long versions.
        let long = client.page("", None, 1, None).await?.version.filter(|version| *version >= LONG);
        let skip_to = long.map_or(skip_to, |version| skip_to.max(skip_target(version, unix_time())));
        let id = getrandom::u64().map_err(|error| Error::Entropy(std::io::Error::other(error.to_string())))?;
        let memory = census.memory(leases);
        let ranks = Ranks::of(census.versions);
        let plan = Plan { scope, memory, ranks: ranks.highest(), skip_to: Some(skip_to) };
        let begin = request(&Restore::Begin { id, plan });
        let response = retries::send(client, &mut 0, &begin, Retries::start(client.timeout, client.timeout)).await?;
        let body = response.json();
        match (response.status, body["code"].as_str()) {
            (_, Some("not_empty")) => return Err(Refused::NotEmpty),
            (_, Some("full")) if let Some(limit) = body["maxDataBytes"].as_u64() => {
                return Err(Refused::TooLarge { needed: memory, limit });
            }
            _ => drop(parse::<serde_json::Value>(&response, "a restore")?),
        }
        let writers = Writers::start(client, on_done);
        Ok(Self { client, id, ranks, writers, part: Part::default(), part_bytes: 0, parts: 0 })
    }

    /// A lease must precede its keys.
    pub(super) async fn add_lease(&mut self, lease: SavedLease) -> Result<(), Error> {
        self.make_room(0).await?;
        self.part.leases.push(lease);
        Ok(())
    }

    /// Takes a key of the [`Census`], with its original versions.
    pub(super) async fn add_key(&mut self, mut item: Item) -> Result<(), Error> {
        self.make_room(item.key.len() + item.record.current.value.len()).await?;
        self.ranks.renumber(&mut item.record);
        self.part.items.push(item);
        Ok(())
    }

    async fn make_room(&mut self, bytes: usize) -> Result<(), Error> {
        if self.part_bytes + ENTRY_BYTES + bytes > self.writers.batch_bytes() {
            self.flush().await?;
        }
        self.part_bytes += ENTRY_BYTES + bytes;
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Error> {
        if mem::take(&mut self.part_bytes) == 0 {
            return Ok(());
        }
        let part = mem::take(&mut self.part);
        let restore = Restore::Part { id: self.id, number: self.parts, bytes: part.encode() };
        self.parts += 1;
        self.writers.queue(request(&restore), part.items.len()).await
    }

    /// Returns the new version of the store, and what has changed.
    pub(super) async fn commit(mut self) -> Result<(u64, Summary), Refused> {
        self.flush().await?;
        self.writers.finish().await?;
        let commit = request(&Restore::Commit { id: self.id, parts: self.parts });
        // Applying millions of keys can take longer than the timeout of one request.
        let response = retries::send(self.client, &mut 0, &commit, Retries::start(RESUME_TIME, RESUME_TIME)).await?;
        if response.json()["code"] == "not_empty" {
            return Err(Refused::NotEmpty);
        }
        let Committed { version, written, deleted, kept } = parse(&response, "a restore")?;
        Ok((version, Summary { written, deleted, kept }))
    }
}

/// Fails if a node that reports its free space has too little for this many `bytes`.
async fn check_disks(client: &Client, statuses: &Statuses, bytes: u64) -> Result<(), Error> {
    let request = &Request::new(Method::GET, retries::RESTORE);
    let mut asking = BTreeMap::new(); // a node can have two addresses
    for (addr, status) in statuses {
        let Ok(status) = status else { continue };
        asking.insert(&status.id, async move {
            let response = client.ask(addr, request, client.timeout).await.ok()?;
            Some((escaped(&status.id).into_owned(), parse::<DiskRoom>(&response, "").ok()?))
        });
    }
    let rooms: Vec<_> = join_all(asking.into_values()).await.into_iter().flatten().collect();
    let rejection = |why| Err(Error::Rejected(StatusCode::INSUFFICIENT_STORAGE.as_u16(), why));
    room::shortage(&rooms, bytes).map_or(Ok(()), rejection)
}

pub(super) fn request(restore: &Restore) -> Request {
    Request { body: restore.encode(), ..Request::new(Method::POST, retries::RESTORE) }
}
