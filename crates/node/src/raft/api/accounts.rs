//! Changes users and roles for both APIs, and enables them at the start of a node that has a root password.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::request::{Denial, Rejection, Reply, Request, UserError};
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::users::{Change, Hash, ROOT, Secret};
use netbelt_protocols::raft::Seat;
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use tokio::time::Instant;

use super::answers::Accepted;
use super::store::{Call, StoreApi};
use super::switch;
use crate::http::access::passwords::MAX_PASSWORD_BYTES;
use crate::identity::data_dir::{STORE_FORMAT, USERS_FORMAT};
use crate::reply::Refusal;
use crate::runtime::waiting::ProgressLog;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the first user waits for the link to a member that has just started.
const LINK_TIMEOUT: Duration = Duration::from_millis(500);

/// A password of 1 to 72 bytes, which no log shows.
#[derive(Clone)]
pub struct RootPassword(String);

impl RootPassword {
    pub const MAX_BYTES: usize = MAX_PASSWORD_BYTES;

    pub fn new(password: String) -> Option<Self> {
        (1..=Self::MAX_BYTES).contains(&password.len()).then_some(Self(password))
    }
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RootPassword")
    }
}

pub(in crate::raft) fn new_secret() -> Result<Secret, Refusal> {
    let mut secret = Secret([0; 32]);
    getrandom::fill(&mut secret.0)
        .map_err(|error| Refusal::unavailable(&format!("cannot get random numbers: {error}")))?;
    Ok(secret)
}

impl StoreApi {
    /// A password is hashed before it is proposed, so that no log has it.
    pub(in crate::raft) async fn hash_password(&self, password: &str) -> Result<Hash, Refusal> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(Refusal::bad_request(&format!("a password has at most {MAX_PASSWORD_BYTES} bytes")));
        }
        Ok(self.info.logins.passwords.hash(password.as_bytes()).await.or(Err(Denial::Undecided))?)
    }

    /// Applies all `changes` or none. Returns the version of the store.
    pub(in crate::raft) async fn change_users(
        &self,
        caller: &Caller,
        changes: Vec<Change>,
        timeout: Duration,
    ) -> Result<Result<u64, UserError>, Refusal> {
        if !self.info.logins.users().have_existed() {
            switch::wait(self, STORE_FORMAT, timeout).await?;
            let version = self.latest_version(timeout).await?;
            let users = self.info.logins.users();
            users.permit(caller, Need::Administer)?;
            // Older releases cannot even decode an entry without an effect, so only the first user or role may enter the log.
            if !users.have_existed() {
                match users.changed(&changes) {
                    Ok(changed) if changed.have_existed() => self.require_new_members().await?,
                    unchanged => return Ok(unchanged.map(|_| version)),
                }
            }
        }
        Ok(match self.execute(Request::Users(changes), Call::within(caller, timeout)).await? {
            Reply::Rejected { why: Rejection::Users(error), .. } => Err(error),
            reply => Ok(reply.accepted()?.version().expect("the reply to a request has a version")),
        })
    }

    /// Fails unless every member states that it can apply format 5. A node that takes a vacant seat states that when it joins.
    async fn require_new_members(&self) -> Result<(), Refusal> {
        let configuration = self.machine.inspect(|machine: &StoreNode| machine.raft().configuration().clone()).await?;
        let members = &self.info.members;
        let end = Instant::now() + LINK_TIMEOUT;
        for (id, member) in configuration.members() {
            if *id == self.info.id || Seat::vacant(&member.addr).is_some() {
                continue;
            }
            // A member that is down may return with an older release.
            let version = || {
                let is_up = members.links().states().get(id).is_some_and(|link| link.is_up);
                if is_up { members.versions().remove(id) } else { None }
            };
            while version().is_none() && Instant::now() < end {
                tokio::time::sleep(PAUSE).await;
            }
            let why = match version() {
                Some(version) if version.applies >= Some(USERS_FORMAT) => continue,
                Some(version) => format!("{id} runs netbelt {}, which has no users. Upgrade it first", version.netbelt),
                None => format!(
                    "the first user or role needs all members, and {id} is not connected. Start or remove it first"
                ),
            };
            return Err(Refusal::with_code(StatusCode::CONFLICT, "old_member", &why));
        }
        Ok(())
    }
}

/// Enables users unless they are enabled, as Bitnami's image of etcd does at each start. Then the node serves its clients.
pub(super) async fn enable_at_start(node: Arc<StoreApi>, RootPassword(password): RootPassword) {
    let mut progress = ProgressLog::default();
    let mut hash = None;
    while let Err(refusal) = enable(&node, &password, &mut hash).await {
        // The node reports a missing leader by itself.
        let (status, why) = refusal.into_parts();
        if status == StatusCode::CONFLICT {
            progress.report(
                &format!("serving no clients, because users cannot be enabled with the root password: {why}"),
                true,
            );
        }
        tokio::time::sleep(PAUSE).await;
    }
    let logins = &node.info.logins;
    logins.stop_awaiting_root();
    let stored = logins.users().users.get(ROOT).and_then(|root| root.password.clone()).unwrap_or_default();
    if logins.passwords.verify(&ROOT.into(), &stored, password.as_bytes()).await == Ok(false) {
        tracing::warn!(
            "ignoring the root password of this start, because root has another one. Change it with etcdctl user passwd"
        );
    }
}

/// `hash` keeps the hash of `password` for the next attempt.
async fn enable(node: &StoreApi, password: &str, hash: &mut Option<Hash>) -> Result<(), Refusal> {
    node.latest_version(REQUEST_TIMEOUT).await?;
    if node.info.logins.are_enabled() {
        return Ok(());
    }
    if hash.is_none() {
        *hash = Some(node.hash_password(password).await?);
    }
    let change = Change::EnableWithRoot { password: hash.clone(), secret: new_secret()? };
    let enabled = node.change_users(&Caller::Root, vec![change], REQUEST_TIMEOUT).await?;
    enabled.map(drop).map_err(|error| Refusal::new(StatusCode::CONFLICT, &error.to_string()))
}
