//! Turns the claim of a request into its caller, and checks the caller against this node's users.
//!
//! These users can lag behind the cluster's. So a node catches up before it refuses anything. It may admit too much, because the log decides
//! on a write, and the state that it reads decides on a read.

use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use netbelt_base::escape::escaped;
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::request::Denial;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::users::Users;

use super::outage::Kind;
use super::store::StoreApi;
use crate::http::access::credentials::{Claim, Credential};
use crate::http::access::gate::{Stranger, token_advice};
use crate::http::access::logins::Pass;
use crate::http::access::refusal_log;
use crate::reply::Refusal;

/// Long enough for an election.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// A caller without a login gets the same error if the node cannot catch up, so it need not wait for an election.
const ANONYMOUS_TIMEOUT: Duration = Duration::from_millis(500);

/// A request that [`StoreApi::admit_at_once`] could not admit.
pub(in crate::raft) struct Visitor {
    claim: Claim,
    stranger: Option<Stranger>,
}

impl StoreApi {
    /// Returns the caller of `request`, if it is proved and meets `need`.
    pub(in crate::raft) fn admit_at_once<B>(
        &self,
        request: &mut Request<B>,
        need: Option<Need<'_>>,
    ) -> Result<Caller, Box<Visitor>> {
        match request.extensions_mut().remove().unwrap_or(Claim::Proved(Caller::Anonymous)) {
            Claim::Proved(caller) if self.check(&caller, need).is_ok() => Ok(caller),
            claim => Err(Box::new(Visitor { claim, stranger: request.extensions().get().copied() })),
        }
    }

    pub(in crate::raft) async fn admit(
        &self,
        visitor: Box<Visitor>,
        need: Option<Need<'_>>,
    ) -> Result<Caller, Refusal> {
        let caller = match visitor.claim {
            Claim::Proved(caller) => caller,
            Claim::Unproved { credential, replaces_key } => {
                let identified = self.identify(&credential, replaces_key).await;
                match identified.map_err(|refusal| self.explain(refusal, &credential, visitor.stranger)) {
                    // Without a key, a wrong login counts as none where none is needed.
                    Err(_) if !replaces_key && (need.is_none() || self.serves_everybody()) => Caller::Anonymous,
                    identified => identified?,
                }
            }
        };
        if let Some(need) = need {
            self.permit(&caller, need).await?;
        }
        Ok(caller)
    }

    /// Fails with [`Denial::InvalidLogin`] only if the current users of the cluster reject `credential`.
    pub(in crate::raft) async fn identify(
        &self,
        credential: &Credential,
        replaces_key: bool,
    ) -> Result<Caller, Refusal> {
        let logins = &self.info.logins;
        let before = logins.users();
        let denial = match logins.identify(credential, replaces_key).await {
            Ok(caller) => return Ok(caller),
            Err(denial) => denial,
        };
        let was_closed = logins.closure().is_some();
        self.catch_up(CATCH_UP_TIMEOUT).await?;
        if !was_closed && Arc::ptr_eq(&before, &logins.users()) {
            return Err(denial.into()); // bcrypt would give the same result
        }
        Ok(logins.identify(credential, replaces_key).await?)
    }

    /// Logs a wrong login, and names its cause if that is not the password.
    pub(in crate::raft) fn explain(
        &self,
        refusal: Refusal,
        credential: &Credential,
        from: Option<Stranger>,
    ) -> Refusal {
        if refusal.denial() != Some(Denial::InvalidLogin) {
            return refusal;
        }
        let log = |why: &str| from.inspect(|from| refusal_log::log(None, from.0, why));
        if let Some(keyring) = &self.info.settings.keyring
            && !self.info.logins.are_enabled()
        {
            let why = if self.info.logins.users().have_existed() {
                "users are disabled, so only the key's token is valid. Run raft-ctl user enable with the key".to_owned()
            } else {
                format!("the token is wrong. {}", token_advice(keyring))
            };
            log(&why);
            return Refusal::denied(Denial::InvalidLogin, &why);
        }
        match credential {
            // A name that is not a user's may be a password in the wrong field.
            Credential::Password { name, .. } if self.info.logins.users().users.contains_key(name) => {
                log(&format!("the password of the user {} is wrong", escaped(name)))
            }
            Credential::Password { .. } => log("there is no user of its name"),
            Credential::Token { .. } | Credential::Malformed => None, // the client logs in again
        };
        refusal
    }

    pub(in crate::raft) async fn permit(&self, caller: &Caller, need: Need<'_>) -> Result<(), Refusal> {
        if let Err(denial) = self.info.logins.permit(caller, need) {
            Box::pin(self.catch_up_after(caller, denial)).await?;
        }
        Ok(self.info.logins.permit(caller, need)?)
    }

    /// Returns once this node has the current users, so that a request that it has denied can be checked again.
    pub(super) async fn catch_up_after(&self, caller: &Caller, denial: Denial) -> Result<(), Refusal> {
        match (caller, denial) {
            (Caller::Reader, _) => Err(denial.into()), // its rights never change
            (Caller::Anonymous, Denial::NoLogin) => self.catch_up(ANONYMOUS_TIMEOUT).await.or(Err(denial.into())),
            _ => self.catch_up(CATCH_UP_TIMEOUT).await,
        }
    }

    /// Returns the users after all changes that were acknowledged before the call, if they permit `need`.
    pub(in crate::raft) async fn current_users(&self, caller: &Caller, need: Need<'_>) -> Result<Arc<Users>, Refusal> {
        self.catch_up(CATCH_UP_TIMEOUT).await?;
        let users = self.info.logins.users();
        users.permit(caller, need)?;
        Ok(users)
    }

    pub(in crate::raft) fn pass(&self, caller: &Caller) -> Pass {
        Pass { logins: Arc::clone(&self.info.logins), caller: caller.clone() }
    }

    pub(in crate::raft) fn serves_everybody(&self) -> bool {
        self.info.logins.permit(&Caller::Anonymous, Need::Administer).is_ok()
    }

    fn check(&self, caller: &Caller, need: Option<Need<'_>>) -> Result<(), Denial> {
        need.map_or(Ok(()), |need| self.info.logins.permit(caller, need))
    }

    async fn catch_up(&self, timeout: Duration) -> Result<(), Refusal> {
        if let Some(outage) = self.outage(Kind::CutOff).await {
            return Err(outage.into());
        }
        let end = tokio::time::Instant::now() + timeout;
        self.latest_version(timeout).await?;
        let _ = tokio::time::timeout_at(end, self.info.logins.until_open()).await;
        self.info.logins.closure().map_or(Ok(()), |why| Err(Refusal::unavailable(why).retry_after(1)))
    }
}
