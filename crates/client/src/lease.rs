//! Leases. When a lease ends, the cluster deletes its keys.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use netbelt_base::backoff::Backoff;
use netbelt_wire::defaults::{MAX_LIST_LIMIT, RECONNECT};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::binary::{bytes, field};
use crate::queue::Queue;
use crate::request::{Request, parse};
use crate::{Client, Error};

/// Two renewals can fail before the lease ends.
const RENEWALS_PER_TTL: u32 = 3;
/// The shortest time for one renewal, which leaves a node the time to commit it.
const MIN_RENEWAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The id of a lease. Its text has 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct LeaseId(NonZeroU64);

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Also accepts an id without its leading zeros, as in the key of a lock.
impl FromStr for LeaseId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_hex = text.len() <= 16 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        let id = if is_hex { u64::from_str_radix(text, 16).ok().and_then(NonZeroU64::new) } else { None };
        id.map(Self).ok_or_else(|| "the id of a lease has up to 16 hex digits, and is not 0".to_owned())
    }
}

impl TryFrom<String> for LeaseId {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl Serialize for LeaseId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A lease, as a node has reported it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
#[non_exhaustive]
pub struct Lease {
    /// The id, which is unique in the cluster.
    pub id: LeaseId,
    /// The lease lasts at least this long after its grant or its latest keep-alive was sent.
    pub ttl: Duration,
    /// The approximate time that is left.
    pub remaining: Duration,
    /// The keys that end with the lease. Only [`Client::lease`] reports them.
    pub keys: Vec<Bytes>,
}

impl TryFrom<Value> for Lease {
    type Error = String;

    fn try_from(json: Value) -> Result<Self, String> {
        let duration = |name| field(&json, name).map(Duration::from_millis);
        let keys = json["keys"].as_array().into_iter().flatten().map(|entry| bytes(entry, "key"));
        let id = field(&json, "lease")?;
        let keys = keys.collect::<Result<_, _>>()?;
        Ok(Self { id, ttl: duration("ttl_ms")?, remaining: duration("remaining_ms")?, keys })
    }
}

/// Keeps a lease alive as long as [`next`](Self::next) is called. It comes from [`Client::renewals`].
#[derive(Debug)]
pub struct Renewals {
    client: Client,
    id: LeaseId,
    /// The time of the next renewal. `None` before the first one.
    due: Option<Instant>,
}

impl Client {
    /// Creates a lease that ends after `ttl`, unless it is kept alive.
    pub async fn grant(&self, ttl: Duration) -> Result<Lease, Error> {
        let request = Request::post("/leases", &json!({ "ttl": ttl_text(ttl) }));
        parse(&self.write(request.in_queue(Queue::Leases)).await?, "the lease")
    }

    /// Gives the lease its whole time again. Returns `None` if it has ended.
    pub async fn keep_alive(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        // A repeated keep-alive is harmless, so it needs no idempotency key.
        let request = Request { is_repeatable: true, ..Request::new(Method::POST, format!("/leases/{id}/keep-alive")) };
        let response = self.send(&request.in_queue(Queue::Renewals)).await?;
        unless_ended(parse(&response, "the lease"))
    }

    /// Prepares to keep the lease alive, three times in each time to live.
    pub fn renewals(&self, id: LeaseId) -> Renewals {
        Renewals { client: self.clone(), id, due: None }
    }

    /// Ends the lease, and deletes its keys at one version. Returns false if it had ended before.
    pub async fn revoke(&self, id: LeaseId) -> Result<bool, Error> {
        let response =
            self.write(Request::new(Method::DELETE, format!("/leases/{id}")).in_queue(Queue::Leases)).await?;
        Ok(unless_ended(parse::<Value>(&response, "the lease"))?.is_some())
    }

    /// Returns the lease with its keys, or `None` if it has ended.
    pub async fn lease(&self, id: LeaseId) -> Result<Option<Lease>, Error> {
        unless_ended(parse(&self.read(Request::new(Method::GET, format!("/leases/{id}"))).await?, "the lease"))
    }

    /// Returns all leases, without their keys. Leases can begin and end between the pages of a long listing.
    pub async fn leases(&self) -> Result<Vec<Lease>, Error> {
        #[derive(Deserialize)]
        struct Page {
            leases: Vec<Lease>,
            next: Option<LeaseId>,
        }
        let mut leases = Vec::new();
        let mut after = String::new();
        loop {
            let request = Request::new(Method::GET, format!("/leases?limit={MAX_LIST_LIMIT}{after}"));
            let page: Page = parse(&self.read(request).await?, "the leases")?;
            leases.extend(page.leases);
            let Some(next) = page.next else { return Ok(leases) };
            after = format!("&after={next}");
        }
    }
}

impl Renewals {
    /// Waits until a renewal is due, and renews the lease. Returns `None` if it has ended. The first call renews at once. Later calls retry
    /// temporary errors without a time limit, so the lease can end before they return. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Lease>, Error> {
        if let Some(due) = self.due {
            tokio::time::sleep_until(due).await;
        }
        let mut backoff = Backoff::new(RECONNECT);
        let mut has_warned = false;
        loop {
            let sent = Instant::now();
            match self.client.keep_alive(self.id).await {
                Ok(Some(lease)) => {
                    let interval = lease.ttl / RENEWALS_PER_TTL;
                    // A node that does not answer must leave time for the others.
                    self.client.timeout = self.client.timeout.min(interval.max(MIN_RENEWAL_TIMEOUT));
                    self.due = Some(sent + interval);
                    return Ok(Some(lease));
                }
                Err(error) if error.is_temporary() && self.due.is_some() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("no node renews the lease {} ({error}). Trying again", self.id);
                    }
                    backoff.wait().await;
                }
                result => return result,
            }
        }
    }
}

/// Rounds up, so that a lease is never shorter than requested.
pub(super) fn ttl_text(ttl: Duration) -> String {
    format!("{}ms", ttl.as_nanos().div_ceil(1_000_000))
}

fn unless_ended<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::NoLease(_)) => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_id_is_padded_hex_and_never_zero() {
        assert_eq!("1F".parse::<LeaseId>().unwrap().to_string(), "000000000000001f");
        assert_eq!(json!("ffffffffffffffff".parse::<LeaseId>().unwrap()), "ffffffffffffffff");
        for other in ["", "0", "+1", "-1", "0x1", "00000000000000001"] {
            assert!(other.parse::<LeaseId>().is_err(), "{other}");
        }
    }
}
