//! Writes keys and leases into the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use netbelt_client::http::RESUME_TIME;
use netbelt_client::http::connection::Response;
use netbelt_client::request::{Request, is_idempotency_key_rejected, parse};
use netbelt_client::{Client, ClientName, Error};
use netbelt_protocols::kv::follow::{Changed, MAX_UPDATES, Update};
use netbelt_protocols::kv::leases::{LeaseId, SavedLease};
use netbelt_protocols::kv::lock;
use netbelt_protocols::kv::request::MAX_REQUEST_BYTES;
use netbelt_protocols::kv::staging::Restore;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::error::ImportError;
use crate::bulk::part_size::PartSize;
use crate::bulk::retries;
use crate::bulk::retries::Retries;
use crate::raft::admin::upload;
use crate::raft::etcd::messages::KeyValue;

/// More than the encoding of a change adds to its key and value.
const CHANGE_BYTES: usize = 64;
/// More than a request with its session adds to the changes.
const MAX_HEAD_BYTES: usize = 512;

/// The changes of one request.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) changes: Vec<Changed>,
    bytes: usize,
}

impl Batch {
    pub(super) fn has_room_for(&self, more: &[KeyValue]) -> bool {
        self.changes.len() + more.len() <= MAX_UPDATES
            && self.bytes + more.iter().map(size).sum::<usize>() + MAX_HEAD_BYTES <= MAX_REQUEST_BYTES
    }

    /// Takes the key of an event. Its `version` is 0 if it was deleted.
    pub(super) fn add(&mut self, kv: KeyValue) {
        self.bytes += size(&kv);
        let revision = kv.mod_revision.cast_unsigned();
        let writes = kv.version.cast_unsigned();
        self.changes.push(Changed { revision, key: kv.key, value: kv.value, writes, lease: LeaseId::new(kv.lease) });
    }
}

fn size(kv: &KeyValue) -> usize {
    CHANGE_BYTES + kv.key.len() + kv.value.len()
}

pub(super) fn check_size(kv: &KeyValue) -> Result<(), ImportError> {
    if kv.key.len() > MAX_KEY_BYTES {
        return Err(ImportError::KeySize(kv.key.clone()));
    } else if kv.value.len() > MAX_STORED_VALUE_BYTES {
        return Err(ImportError::ValueSize(kv.key.clone(), kv.value.len()));
    }
    Ok(())
}

/// A client that waits for the end of an election.
pub(super) struct Target<'a> {
    client: &'a Client,
    name: Option<ClientName>,
    node: usize,
    pace: PartSize,
}

impl<'a> Target<'a> {
    pub(super) const fn new(client: &'a Client) -> Self {
        Self { client, name: None, node: 0, pace: PartSize::new() }
    }

    /// Returns true if a larger batch would take too long on the link.
    pub(super) const fn is_enough(&self, batch: &Batch) -> bool {
        batch.bytes >= self.pace.bytes()
    }

    async fn send(&mut self, request: &Request) -> Result<Response, Error> {
        self.send_within(request, RESUME_TIME).await
    }

    /// Repeats `request` until the timeout has passed and every node has been tried. A broken or silent link has `link_timeout`.
    async fn send_within(&mut self, request: &Request, link_timeout: Duration) -> Result<Response, Error> {
        retries::send(self.client, &mut self.node, request, Retries::start(self.client.timeout, link_timeout)).await
    }

    /// Returns the cluster's id as etcd's API shows it, and whether the cluster has a key.
    pub(super) async fn inspect(&mut self) -> Result<(u64, bool), Error> {
        let request = json!({ "key": "AA==", "range_end": "AA==", "limit": 1, "keys_only": true });
        let response = self.send_within(&Request::post("/v3/kv/range", &request), Duration::ZERO).await?;
        let body: Value = parse(&response, "")?;
        let id = body["header"]["cluster_id"].as_str().and_then(|id| id.parse().ok());
        Ok((id.unwrap_or_default(), body["kvs"].is_array()))
    }

    pub(super) async fn leases(&mut self) -> Result<BTreeSet<i64>, Error> {
        let body: Value = parse(&self.send(&Request::post("/v3/lease/leases", &json!({}))).await?, "the leases")?;
        let leases = body["leases"].as_array().into_iter().flatten();
        Ok(leases.filter_map(|lease| lease["ID"].as_str()?.parse().ok()).collect())
    }

    /// Fails if a lease other than the `imported` ones has a lock. Its holder would go on beside the next one.
    pub(super) async fn check_locks(&self, imported: &BTreeSet<i64>) -> Result<(), ImportError> {
        let mut after = None;
        loop {
            let page = self.client.page("", after.as_deref(), MAX_UPDATES, None).await?;
            for item in page.items {
                let named = lock::lease_in(&item.key).filter(|id| !imported.contains(&id.get()));
                if named.zip(item.lease).is_some_and(|(named, own)| named.to_string() == own.to_string()) {
                    return Err(ImportError::Locked(item.key));
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    pub(super) async fn write(&mut self, Batch { changes, bytes }: Batch) -> Result<(), Error> {
        let start = Instant::now();
        self.update(Update { changes, ..Update::default() }).await?;
        self.pace.record(bytes, start.elapsed());
        Ok(())
    }

    /// Creates the leases, or replaces their times.
    pub(super) async fn set_leases(&mut self, leases: &[SavedLease]) -> Result<(), Error> {
        for leases in leases.chunks(MAX_UPDATES) {
            self.update(Update { leases: leases.to_vec(), ..Update::default() }).await?;
        }
        Ok(())
    }

    /// The idempotency key keeps an attempt that was given up from overwriting a later update.
    async fn update(&mut self, update: Update) -> Result<(), Error> {
        let mut request = upload::request(&Restore::Follow(update));
        let mut name = match self.name.take() {
            Some(name) => name,
            None => self.client.lease_name().await?,
        };
        request.idempotency_key = Some(name.next_key());
        let mut response = self.send(&request).await?;
        if is_idempotency_key_rejected(&response) {
            self.client.renew_name(&mut name).await?;
            request.idempotency_key = Some(name.next_key());
            response = self.send(&request).await?;
        }
        self.name = name.into_reusable();
        parse::<Value>(&response, "the changes").map(drop)
    }

    /// The lease need not exist.
    pub(super) async fn revoke(&mut self, id: i64) -> Result<(), Error> {
        self.send(&Request::new(Method::DELETE, format!("/leases/{id:016x}"))).await.map(drop)
    }

    /// Returns false if the lease has ended.
    pub(super) async fn keep_alive(&mut self, id: i64) -> Result<bool, Error> {
        let response = self.send(&Request::new(Method::POST, format!("/leases/{id:016x}/keep-alive"))).await?;
        if response.json()["code"] == "no_lease" {
            return Ok(false);
        }
        parse::<Value>(&response, "a lease").map(|_| true)
    }
}
