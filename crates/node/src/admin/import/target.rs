//! Writes keys and leases into the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use netbelt_protocols::defaults::{MAX_KEY_BYTES, MAX_STORED_VALUE_BYTES, RECONNECT};
use netbelt_protocols::kv::request::MAX_REQUEST_BYTES;
use netbelt_protocols::kv::{leases::LeaseId, lock};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::error::ImportError;
use crate::admin::batch::{self, MAX_WRITES};
use crate::admin::pace::Pace;
use crate::admin::retries::{Retries, may_pass};
use crate::http::etcd::messages::KeyValue;
use netbelt_base::backoff::Backoff;
use netbelt_client::http::RESUME_TIME;
use netbelt_client::http::connection::Response;
use netbelt_client::request::{Request, is_idempotency_key_rejected, parse};
use netbelt_client::{Client, ClientName, Error};

/// More than the encoding of an operation adds to its key and value.
const OPERATION_BYTES: usize = 64;
/// gRPC's code for a lease that exists.
const FAILED_PRECONDITION: u8 = 9;

/// The writes of one transaction: the new state of each key, or `None` to delete it.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) writes: BTreeMap<Bytes, Option<KeyValue>>,
    bytes: usize,
}

impl Batch {
    /// Each contender for a lock needs a version of its own, because that is its place in the queue.
    pub(super) fn has_room_for<'a>(&self, more: impl ExactSizeIterator<Item = &'a KeyValue> + Clone) -> bool {
        let has_rival = |name| self.writes.keys().any(|key| lock::name_of(key) == Some(name));
        self.writes.len() + more.len() <= MAX_WRITES
            && !more.clone().filter_map(lock_of).any(has_rival)
            && self.bytes + more.map(size).sum::<usize>() <= MAX_REQUEST_BYTES
    }

    /// Replaces an earlier write of the key.
    pub(super) fn add(&mut self, kv: KeyValue, is_deleted: bool) {
        self.bytes += size(&kv);
        self.writes.insert(kv.key.clone(), (!is_deleted).then_some(kv));
    }
}

/// Returns the name of the lock or election in whose queue `kv` is.
pub(super) fn lock_of(kv: &KeyValue) -> Option<&[u8]> {
    let lease = LeaseId::new(kv.lease)?;
    lock::name_of(&kv.key).filter(|name| lock::key(name, lease) == kv.key)
}

fn size(kv: &KeyValue) -> usize {
    OPERATION_BYTES + kv.key.len() + kv.value.len()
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
    pace: Pace,
}

impl<'a> Target<'a> {
    pub(super) const fn new(client: &'a Client) -> Self {
        Self { client, name: None, node: 0, pace: Pace::new() }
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
        let Self { client, node, .. } = self;
        let request = &Request { is_repeatable: true, ..request.clone() };
        let mut retries = Retries::start(client.timeout, link_timeout);
        let last_node = *node + client.nodes().len();
        let mut backoff = Backoff::new(RECONNECT);
        loop {
            let addr = &client.nodes()[*node % client.nodes().len()];
            let error = match client.ask(addr, request, client.timeout).await {
                Ok(response) if !matches!(response.status.as_u16(), 408 | 503 | 504) => return Ok(response),
                Ok(response) => Error::of(&response, str::to_owned),
                Err(error) => error,
            };
            *node += 1;
            if !may_pass(&error) || !retries.has_time_after(&error) && *node > last_node {
                return Err(error);
            }
            backoff.wait().await;
        }
    }

    /// Returns the cluster's id as etcd's API shows it, and whether the cluster has a key.
    pub(super) async fn inspect(&mut self) -> Result<(u64, bool), Error> {
        let request = json!({ "key": "AA==", "range_end": "AA==", "limit": 1, "keys_only": true });
        let response = self.send_within(&Request::post("/v3/kv/range", &request), Duration::ZERO).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Err(Error::Rejected(404, "a node is too old for an import. Upgrade all nodes first".to_owned()));
        }
        let body: Value = parse(&response, "")?;
        let id = body["header"]["cluster_id"].as_str().and_then(|id| id.parse().ok());
        Ok((id.unwrap_or_default(), body["kvs"].is_array()))
    }

    pub(super) async fn delete_all(&mut self) -> Result<(), Error> {
        self.commit(&[json!({ "delete": { "from_base64": "AA==" } }).to_string()]).await
    }

    pub(super) async fn write(&mut self, batch: &Batch) -> Result<(), Error> {
        let operation = |(key, kv): (&Bytes, &Option<KeyValue>)| match kv {
            Some(kv) => batch::put(key, &kv.value, kv.lease),
            None => batch::delete(key),
        };
        let start = Instant::now();
        self.commit(&batch.writes.iter().map(operation).collect::<Vec<_>>()).await?;
        self.pace.record(batch.bytes, start.elapsed());
        Ok(())
    }

    /// The idempotency key keeps an attempt that was given up from overwriting a later transaction.
    async fn commit(&mut self, operations: &[String]) -> Result<(), Error> {
        let mut request = batch::transaction(operations);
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
        parse::<Value>(&response, "a transaction").map(drop)
    }

    /// Makes sure that the lease exists with this id and `ttl`, and has its whole time.
    pub(super) async fn grant(&mut self, id: i64, ttl: i64) -> Result<(), Error> {
        // Only etcd's API lets a client choose the id.
        let grant = Request::post("/v3/lease/grant", &json!({ "ID": id.to_string(), "TTL": ttl.to_string() }));
        let mut response = self.send(&grant).await?;
        if response.json()["code"] == FAILED_PRECONDITION {
            if self.keep_alive(id).await? == Some(ttl) {
                return Ok(());
            }
            self.revoke(id).await?;
            response = self.send(&grant).await?;
        }
        parse::<Value>(&response, "a lease").map(drop)
    }

    /// The lease need not exist.
    pub(super) async fn revoke(&mut self, id: i64) -> Result<(), Error> {
        self.send(&Request::new(Method::DELETE, format!("/leases/{id:016x}"))).await.map(drop)
    }

    /// Returns the seconds for which the lease was granted, or `None` if it has ended.
    pub(super) async fn keep_alive(&mut self, id: i64) -> Result<Option<i64>, Error> {
        let response = self.send(&Request::new(Method::POST, format!("/leases/{id:016x}/keep-alive"))).await?;
        if response.json()["code"] == "no_lease" {
            return Ok(None);
        }
        Ok(parse::<Value>(&response, "a lease")?["ttl_ms"].as_i64().map(|millis| millis / 1000))
    }
}
