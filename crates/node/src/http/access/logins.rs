//! A node's copy of the users, with which it identifies a caller without a trip to its machine.
//!
//! The copy is replaced before the machine's answers and changes are delivered. So it is at least as new as any data that a client gets.

use std::fmt;
use std::sync::Arc;

use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::EncodedRequest;
use netbelt_protocols::kv::caller::{Caller, Name, Proof};
use netbelt_protocols::kv::request::Denial;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::users::{User, Users};
use tokio::sync::watch;

use super::credentials::{Claim, Credential, mac};
use super::passwords::Passwords;

#[derive(Debug, Default)]
pub struct Logins {
    known: watch::Sender<Known>,
    pub(crate) passwords: Passwords,
    /// True if the common name of a client's certificate is its user.
    pub(crate) trusts_common_names: bool,
}

#[derive(Debug, Default)]
struct Known {
    users: Arc<Users>,
    /// The highest [epoch](Users::epoch) at which a peer has stated that users are enabled.
    awaited_epoch: u64,
    /// True until this node has enabled users with the root password of its settings.
    awaits_root: bool,
}

impl Known {
    /// Returns the reason why this node must not serve everybody, although its users are disabled.
    fn closure(&self) -> Option<&'static str> {
        if self.users.is_enabled {
            None
        } else if self.awaits_root {
            Some("this node has not enabled users with its root password yet")
        } else {
            // A new member applies the log from its start, and so passes through states without users.
            (self.users.epoch() < self.awaited_epoch)
                .then_some("this node has not applied the users of its cluster yet")
        }
    }

    fn permit(&self, caller: &Caller, need: Need<'_>) -> Result<(), Denial> {
        if self.closure().is_some() && !matches!(caller, Caller::Root | Caller::Reader) {
            return Err(Denial::Undecided);
        }
        self.users.permit(caller, need)
    }
}

impl Logins {
    pub(crate) fn new(users: Arc<Users>, awaits_root: bool, trusts_common_names: bool) -> Self {
        let known = watch::Sender::new(Known { users, awaited_epoch: 0, awaits_root });
        Self { known, passwords: Passwords::default(), trusts_common_names }
    }

    pub(crate) fn users(&self) -> Arc<Users> {
        Arc::clone(&self.known.borrow().users)
    }

    pub(crate) fn are_enabled(&self) -> bool {
        self.known.borrow().users.is_enabled
    }

    /// Takes the users of the machine.
    pub(crate) fn follow(&self, users: &Arc<Users>) {
        if !Arc::ptr_eq(&self.known.borrow().users, users) {
            self.known.send_modify(|known| known.users = Arc::clone(users));
            self.passwords.retain(users);
        }
    }

    /// Records that a peer has enabled users at `epoch`.
    pub(crate) fn await_epoch(&self, epoch: u64) {
        self.known.send_modify(|known| known.awaited_epoch = known.awaited_epoch.max(epoch));
    }

    pub(crate) fn stop_awaiting_root(&self) {
        self.known.send_modify(|known| known.awaits_root = false);
    }

    /// Returns the reason why this node serves only peers and probes.
    pub(crate) fn closure(&self) -> Option<&'static str> {
        self.known.borrow().closure()
    }

    pub(crate) async fn until_open(&self) {
        let _ = self.known.subscribe().wait_for(|known| known.closure().is_none()).await; // `self` owns the sender
    }

    pub(crate) fn permit(&self, caller: &Caller, need: Need<'_>) -> Result<(), Denial> {
        self.known.borrow().permit(caller, need)
    }

    /// Returns the entry for a write of `caller`. Format 4 has no callers, so this node alone decides there.
    pub(crate) fn sign(&self, write: &EncodedRequest, caller: &Caller) -> Result<EncodedRequest, Denial> {
        let known = self.known.borrow();
        if known.users.have_existed() && *caller != Caller::Anonymous {
            Ok(write.signed(caller))
        } else {
            known.permit(caller, Need::Administer).map(|()| write.clone())
        }
    }

    /// Returns the caller if that needs neither bcrypt nor newer users.
    pub(crate) fn recognise(&self, credential: &Credential, replaces_key: bool) -> Option<Caller> {
        let known = self.known.borrow();
        let users = &known.users;
        if !users.is_enabled && (replaces_key || known.closure().is_some()) {
            return None;
        }
        match credential {
            Credential::Password { name, .. } if !users.is_enabled => Some(Caller::Unverified(Arc::clone(name))),
            Credential::Password { name, password } => {
                let user = users.users.get(name)?;
                let is_verified = self.passwords.is_verified(name, user.password.as_ref()?, password);
                is_verified.then(|| logged_in(name, user, replaces_key))
            }
            Credential::Token { name, mac: given } => {
                let user = users.users.get(name)?;
                (mac(users.secret.as_ref()?, name, user)? == *given).then(|| logged_in(name, user, replaces_key))
            }
            Credential::Malformed => (!users.is_enabled).then_some(Caller::Anonymous),
        }
    }

    /// Like [`Self::recognise`], with bcrypt.
    pub(crate) async fn identify(&self, credential: &Credential, replaces_key: bool) -> Result<Caller, Denial> {
        if let Some(caller) = self.recognise(credential, replaces_key) {
            return Ok(caller);
        } else if self.closure().is_some() {
            return Err(Denial::Undecided);
        }
        let users = self.users();
        if let Credential::Password { name, password } = credential
            && let Some(user @ User { password: Some(hash), .. }) = users.users.get(name)
            && users.is_enabled
            && self.passwords.verify(name, hash, password).await.or(Err(Denial::Undecided))?
        {
            return Ok(logged_in(name, user, replaces_key));
        }
        Err(Denial::InvalidLogin)
    }
}

fn logged_in(name: &Name, user: &User, replaces_key: bool) -> Caller {
    Caller::User(Arc::clone(name), Proof::Password { revision: user.password_revision, replaces_key })
}

/// The latest login of a connection, which spares its further requests the check of their header.
#[derive(Debug, Default)]
pub(crate) struct LastLogin(Mutex<Option<Checked>>);

struct Checked {
    header: Box<[u8]>,
    /// The [epoch](Users::epoch) of the users that have accepted the header.
    epoch: u64,
    caller: Caller,
}

/// Omits the header.
impl fmt::Debug for Checked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.caller.fmt(f)
    }
}

impl LastLogin {
    /// Returns the claim that `check` finds in `header`.
    pub(super) fn recall(&self, header: &[u8], logins: &Logins, check: impl FnOnce() -> Claim) -> Claim {
        let epoch = logins.known.borrow().users.epoch();
        let mut last = self.0.lock();
        if let Some(last) = last.as_ref().filter(|last| last.epoch == epoch && *last.header == *header) {
            return Claim::Proved(last.caller.clone());
        }
        let claim = check();
        if let Claim::Proved(caller @ Caller::User(..)) = &claim {
            *last = Some(Checked { header: header.into(), epoch, caller: caller.clone() });
        }
        claim
    }
}

/// The caller of a stream, which is checked again before the stream sends anything.
#[derive(Clone, Debug)]
pub(crate) struct Pass {
    pub(crate) logins: Arc<Logins>,
    pub(crate) caller: Caller,
}

impl Pass {
    pub(crate) fn permits(&self, need: Need<'_>) -> Result<(), Denial> {
        self.logins.permit(&self.caller, need)
    }
}

impl Default for Pass {
    fn default() -> Self {
        Self { logins: Arc::default(), caller: Caller::Anonymous }
    }
}
