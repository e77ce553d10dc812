//! Reads an etcd cluster, and moves to another member when one fails.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use netbelt_base::backoff::Backoff;
use netbelt_wire::defaults::RECONNECT;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::error::ImportError;
use super::grpc::{Connection, Endpoint, Responses};
use crate::bulk::part_size::PartSize;
use crate::net::x509;
use crate::raft::etcd::messages::{
    AuthenticateRequest, AuthenticateResponse, Empty, Event, KeyValue, LeaseLeasesResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, RangeRequest, RangeResponse, ResponseHeader, UserListResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use crate::raft::etcd::wire::Message;

/// How long a cluster that has answered before may be unavailable.
const PATIENCE: Duration = Duration::from_secs(30);
/// etcd limits a page only by keys. The first page is small, because its values may be large.
const PAGE_KEYS: RangeInclusive<i64> = 4..=10_000;
/// As a key and as the end of a range, this selects all keys.
const ALL: Bytes = Bytes::from_static(&[0]);
const FAILED_PRECONDITION: u8 = 9;
const OUT_OF_RANGE: u8 = 11;
const UNIMPLEMENTED: u8 = 12;
const UNAUTHENTICATED: u8 = 16;

/// How to reach an etcd cluster.
pub struct Access {
    /// Not empty.
    pub endpoints: Vec<Endpoint>,
    /// The file with the CA certificates.
    pub authority: Option<PathBuf>,
    /// Use TLS, and accept any server.
    pub skips_verification: bool,
    /// The files with the client's certificate and key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// A name and a password.
    pub user: Option<(String, String)>,
}

pub(super) struct Source {
    access: Access,
    tls: Option<TlsConnector>,
    /// The number of connections so far, which selects the next endpoint, and the last one if it works.
    connection: Mutex<(usize, Option<Connection>)>,
    cluster_id: OnceLock<u64>,
}

impl Source {
    pub(super) fn new(access: Access) -> Result<Self, ImportError> {
        let authority = if !access.skips_verification { access.authority.as_deref() } else { None };
        let config = || x509::client::config(authority, access.identity.as_ref()).map(|config| Arc::new(config).into());
        let tls = (authority.is_some() || access.skips_verification).then(config).transpose()?;
        Ok(Self { access, tls, connection: Mutex::default(), cluster_id: OnceLock::new() })
    }

    async fn connection(&self) -> Result<Connection, ImportError> {
        let (count, kept) = &mut *self.connection.lock().await;
        if let Some(connection) = kept {
            return Ok(connection.clone());
        }
        let endpoint = &self.access.endpoints[*count % self.access.endpoints.len()];
        *count += 1;
        let mut connection = Connection::open(endpoint, self.tls.as_ref()).await?;
        if let Some((name, password)) = self.access.user.clone() {
            match connection.call("Auth/Authenticate", &AuthenticateRequest { name, password }).await {
                Ok(AuthenticateResponse { token, .. }) => connection.token = Some(token),
                Err(ImportError::Rejected(_, FAILED_PRECONDITION, _)) => {} // authentication is not enabled
                Err(error) => return Err(error),
            }
        }
        let id = header(&mut connection).await?.cluster_id;
        if *self.cluster_id.get_or_init(|| id) != id {
            return Err(ImportError::OtherCluster);
        }
        Ok(kept.insert(connection).clone())
    }

    /// Repeats `attempt` on a new connection while it fails for a passing cause, such as an expired token.
    async fn retry<T>(
        &self,
        mut attempt: impl AsyncFnMut(&mut Connection) -> Result<T, ImportError>,
    ) -> Result<T, ImportError> {
        let mut untried = self.access.endpoints.len();
        let mut backoff = Backoff::new(RECONNECT);
        let mut end = None;
        loop {
            let error = match async { attempt(&mut self.connection().await?).await }.await {
                Err(
                    error @ (ImportError::Unreachable(..)
                    | ImportError::Untrusted(..)
                    | ImportError::Rejected(_, UNAUTHENTICATED, _)),
                ) => error,
                result => return result,
            };
            self.connection.lock().await.1 = None;
            untried = untried.saturating_sub(1);
            if end.is_none() && self.cluster_id.get().is_some() && matches!(error, ImportError::Unreachable(..)) {
                tracing::warn!("{error}; trying again for {PATIENCE:?}");
            }
            let end = *end.get_or_insert_with(|| Instant::now() + PATIENCE);
            if untried == 0 && (self.cluster_id.get().is_none() || Instant::now() >= end) {
                return Err(error);
            }
            tracing::debug!("{error}");
            backoff.wait().await;
        }
    }

    async fn call<R: Message>(&self, method: &str, request: &impl Message) -> Result<R, ImportError> {
        self.retry(async |connection| connection.call(method, request).await).await
    }

    /// Returns the id of the cluster and its current revision.
    pub(super) async fn header(&self) -> Result<ResponseHeader, ImportError> {
        self.retry(header).await
    }

    /// Returns true if etcd has users or roles, or lets only root list them.
    pub(super) async fn has_users(&self) -> Result<bool, ImportError> {
        for method in ["Auth/UserList", "Auth/RoleList"] {
            match self.call(method, &Empty {}).await {
                Ok(UserListResponse { users: names, .. }) if names.is_empty() => {}
                Err(ImportError::Rejected(_, UNIMPLEMENTED, _)) => {}
                Ok(_) | Err(ImportError::Rejected(..)) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    pub(super) async fn leases(&self) -> Result<BTreeSet<i64>, ImportError> {
        let LeaseLeasesResponse { leases, .. } = self.call("Lease/LeaseLeases", &Empty {}).await?;
        Ok(leases.iter().map(|lease| lease.id).collect())
    }

    /// Returns the time for which a lease was granted and the remaining time, or `None` if it has ended.
    pub(super) async fn lease_times(&self, id: i64) -> Result<Option<[Duration; 2]>, ImportError> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let LeaseTimeToLiveResponse { granted_ttl, ttl, .. } = self.call("Lease/LeaseTimeToLive", &request).await?;
        let duration = |seconds: i64| Duration::from_secs(seconds.max(0).cast_unsigned());
        Ok((granted_ttl > 0).then(|| [granted_ttl, ttl].map(duration)))
    }

    pub(super) fn pages(&self, revision: i64) -> Pages<'_> {
        let request =
            RangeRequest { key: ALL, range_end: ALL, limit: *PAGE_KEYS.start(), revision, ..RangeRequest::default() };
        Pages { source: self, request: Some(request), pace: PartSize::new() }
    }

    pub(super) const fn revisions_after(&self, revision: i64) -> Revisions<'_> {
        Revisions { source: self, watch: None, events: VecDeque::new(), whole: 0, received: revision }
    }
}

async fn header(connection: &mut Connection) -> Result<ResponseHeader, ImportError> {
    let request = RangeRequest { key: ALL, count_only: true, ..RangeRequest::default() };
    Ok(connection.call::<RangeResponse>("KV/Range", &request).await?.header.unwrap_or_default())
}

/// All keys at one revision.
pub(super) struct Pages<'a> {
    source: &'a Source,
    request: Option<RangeRequest>,
    pace: PartSize,
}

impl Pages<'_> {
    pub(super) async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, ImportError> {
        while let Some(mut request) = self.request.take() {
            let start = Instant::now();
            match self.source.call("KV/Range", &request).await {
                Ok(RangeResponse { kvs, more, .. }) => {
                    let bytes: usize = kvs.iter().map(Message::encoded_len).sum();
                    self.pace.record(bytes, start.elapsed());
                    let fitting = (self.pace.bytes() * kvs.len() / bytes.max(1)) as u64;
                    let limit = fitting.cast_signed().clamp(1, (8 * request.limit).min(*PAGE_KEYS.end()));
                    let next = if more { kvs.last().map(|last| [&last.key[..], &[0]].concat()) } else { None };
                    self.request = next.map(|key| RangeRequest { key: key.into(), limit, ..request });
                    return Ok(Some(kvs));
                }
                Err(ImportError::ResponseSize(_)) if request.limit > 1 => request.limit = (request.limit / 8).max(1),
                Err(ImportError::Rejected(_, OUT_OF_RANGE, _)) => return Err(ImportError::Compacted(request.revision)),
                Err(error) => return Err(error),
            }
            self.request = Some(request);
        }
        Ok(None)
    }
}

/// The changes of all keys, one revision at a time.
pub(super) struct Revisions<'a> {
    source: &'a Source,
    watch: Option<Responses>,
    events: VecDeque<Event>,
    /// The number of `events` that belong to complete revisions, and the last such revision.
    whole: usize,
    received: i64,
}

impl Revisions<'_> {
    /// Waits for the next revision, and returns it with its events. Cancelling the future loses nothing.
    pub(super) async fn next(&mut self) -> Result<(i64, Vec<Event>), ImportError> {
        while self.whole == 0 {
            let source = self.source;
            source.retry(async |connection| self.receive(connection).await).await?;
        }
        let revision = revision_of(&self.events[0]);
        let count = self.events.iter().take_while(|event| revision_of(event) == revision).count();
        self.whole -= count;
        Ok((revision, self.events.drain(..count).collect()))
    }

    async fn receive(&mut self, connection: &mut Connection) -> Result<(), ImportError> {
        let start_revision = self.received + 1;
        let watch = if let Some(watch) = &mut self.watch {
            watch
        } else {
            self.events.clear();
            let all = WatchCreateRequest { key: ALL, range_end: ALL, fragment: true, ..WatchCreateRequest::default() };
            let create_request = Some(WatchCreateRequest { start_revision, ..all });
            let request = WatchRequest { create_request, ..WatchRequest::default() };
            self.watch.insert(connection.start("Watch/Watch", &request).await?)
        };
        let response = watch.next::<WatchResponse>(Duration::MAX).await;
        let addr = watch.addr.to_string();
        let response = response.inspect_err(|_| self.watch = None)?;
        if response.compact_revision > 0 {
            return Err(ImportError::Compacted(start_revision));
        } else if response.canceled {
            // etcd gives no code here. The usual cause is an expired token.
            self.watch = None;
            let why = netbelt_base::escape::escaped(&response.cancel_reason).to_string();
            return Err(ImportError::Rejected(addr, UNAUTHENTICATED, why));
        }
        self.events.extend(response.events);
        if !response.fragment
            && let Some(last) = self.events.back()
        {
            self.whole = self.events.len();
            self.received = revision_of(last);
        }
        Ok(())
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
