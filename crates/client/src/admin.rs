//! Requests of an operator. The changes are idempotent, and return the node's response.

use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use crate::http::connection::Stream;
use crate::request::{Request, encoded, parse};
use crate::{Client, Error, Member};
use netbelt_base::escape::escaped;
use netbelt_base::helpers::unix_time;
use netbelt_wire::versions::skip_target;

#[doc(hidden)]
impl Client {
    /// Returns each member, with the fields that the node has sent for it.
    pub async fn members(&self) -> Result<Vec<(Member, Value)>, Error> {
        let response = self.read(Request::new(Method::GET, "/members")).await?;
        if response.status != StatusCode::OK {
            return Err(Error::of(&response, str::to_owned));
        }
        let body = response.json();
        Ok(body["members"].as_array().into_iter().flatten().map(|row| (Member::of(row), row.clone())).collect())
    }

    /// Adds a member, or changes its address. Also returns true if the member is new.
    pub async fn add_member(&self, id: &str, addr: &str) -> Result<(Value, bool), Error> {
        self.change(&Request::post("/members", &json!({ "id": id, "addr": addr }))).await
    }

    pub async fn remove_member(&self, id: &str) -> Result<Value, Error> {
        Ok(self.change(&Request::new(Method::DELETE, format!("/members/{}", encoded(id)))).await?.0)
    }

    /// Makes `node` accept member `id` with a copied or restored data directory. Raft does not replicate this permission.
    pub async fn vouch(&self, node: &str, id: &str) -> Result<Value, Error> {
        let one = self.for_nodes(vec![node.to_owned()]);
        Ok(one.change(&Request::new(Method::POST, format!("/members/{}/vouch", encoded(id)))).await?.0)
    }

    pub async fn transfer(&self, to: &str) -> Result<Value, Error> {
        Ok(self.change(&Request::post("/leader", &json!({ "to": to }))).await?.0)
    }

    /// Skips all versions that a cluster can have issued so far, and returns the target. `known` is the highest one that is known.
    pub async fn skip_versions(&self, known: u64) -> Result<u64, Error> {
        let min = skip_target(known, unix_time());
        match self.change(&Request::post("/version", &json!({ "min": min }))).await {
            Err(Error::Rejected(404, _)) => {
                Err(Error::Rejected(404, "a node is too old to skip versions. Upgrade all nodes first".to_owned()))
            }
            result => result.map(|_| min),
        }
    }

    pub async fn change(&self, request: &Request) -> Result<(Value, bool), Error> {
        let response = self.send(request).await?;
        match response.status {
            StatusCode::OK | StatusCode::CREATED => Ok((response.json(), response.status == StatusCode::CREATED)),
            _ => Err(Error::of(&response, str::to_owned)),
        }
    }

    /// Makes a node write a snapshot and shorten its log.
    pub async fn compact(&self) -> Result<Value, Error> {
        parse(&self.send(&Request::new(Method::POST, "/snapshot")).await?, "the snapshot")
    }

    /// Returns whether the node is healthy, and its description of its health.
    pub async fn health(&self, node: &str) -> Result<(bool, String), Error> {
        let request = Request::new(Method::GET, "/health");
        let response = request.send(&mut self.connect(node).await?, self.status_timeout).await?;
        let foreign = || Error::Foreign(format!("{node} does not answer as a {}", self.server), None);
        Ok((response.status == StatusCode::OK, response.json()["status"].as_str().ok_or_else(foreign)?.to_owned()))
    }

    /// Returns the address of the leader that the first replica-node reports.
    pub async fn replica_leader(&self) -> Result<String, Error> {
        self.leader_known_to(&self.nodes[0]).await
    }

    #[doc(hidden)]
    pub async fn leader_known_to(&self, node: &str) -> Result<String, Error> {
        let status = self.status(node).await?;
        let why = || format!("{} has no leader: {}", escaped(&status.id), escaped(&status.health));
        status.leader_addr.clone().ok_or_else(|| Error::Unavailable(why()))
    }

    /// Streams the keys of a replica-node that start with `prefix`, as JSON lines.
    pub async fn replica_dump(&self, node: &str, prefix: &str) -> Result<Stream, Error> {
        let path = format!("/keys?prefix={}", encoded(prefix));
        let stream = self.connect(node).await?.open(&path, &[], self.timeout).await?;
        if stream.status.is_success() {
            return Ok(stream);
        }
        let (status, body) = (stream.status, stream.whole(self.timeout).await?.json());
        let why = body["error"].as_str().map_or_else(|| status.to_string(), |why| escaped(why).into_owned());
        Err(Error::Rejected(status.as_u16(), format!("{node} does not list its keys: {why}")))
    }
}
