//! Decides what a caller may do. Every request of both APIs ends in [`Users::permit`] or [`Store::permit`], which share one rule.

use netbelt_wire::mutant;

use super::caller::{Caller, Proof};
use super::command::{Operation, SessionRequest};
use super::entry::Entry;
use super::leases::{LeaseId, Leases};
use super::rejection::Denial;
use super::request::{MAX_REPLY_ITEMS, Read, Request};
use super::roles::{Access, End, first_key};
use super::store::Store;
use super::txn::{Delete, Lifetime, Op, Put, Span, Txn};
use super::users::{User, Users};

/// What a request needs of its caller.
#[derive(Clone, Copy, Debug)]
pub enum Need<'a> {
    /// Any user may do it.
    Login,
    /// Root and the read-only token may do it, such as taking a backup.
    Inspect,
    /// Only root may do it.
    Administer,
    /// Like `Inspect`, but a user may also see itself.
    User(&'a str),
    /// Like `Inspect`, but a user may also see its own roles.
    Role(&'a str),
    Keys(Access, &'a Span),
    Request(&'a Request),
    Read(&'a Read),
    Entry(&'a Entry),
}

impl Users {
    /// Decides without the keys of leases, which only [the store](Store::permit) has.
    pub fn permit(&self, caller: &Caller, need: Need<'_>) -> Result<(), Denial> {
        self.decide(caller, need, None)
    }

    fn decide(&self, caller: &Caller, need: Need<'_>, leases: Option<&Leases>) -> Result<(), Denial> {
        let holder = match caller {
            Caller::Root => return Ok(()),
            Caller::Reader => Holder::Reader,
            Caller::User(_, Proof::Password { replaces_key: true, .. }) if !self.is_enabled => {
                return Err(Denial::InvalidLogin);
            }
            Caller::Anonymous | Caller::Unverified(_) | Caller::User(..) if !self.is_enabled => return Ok(()),
            Caller::Anonymous => return Err(Denial::NoLogin),
            Caller::Unverified(_) => return Err(Denial::Undecided),
            Caller::User(name, Proof::Certificate) => {
                Holder::User(name, self.users.get(name).ok_or(Denial::NoPermission)?)
            }
            Caller::User(name, Proof::Password { revision, .. }) => {
                let is_current =
                    |user: &&User| user.password_revision == *revision || mutant!("users_old_password_counts");
                Holder::User(name, self.users.get(name).filter(is_current).ok_or(Denial::InvalidLogin)?)
            }
        };
        let is_root = matches!(holder, Holder::User(_, user) if user.is_root());
        (is_root || Rights { holder, users: self, leases }.meet(need)).ok_or(Denial::NoPermission)
    }
}

impl Store {
    pub fn permit(&self, caller: &Caller, need: Need<'_>) -> Result<(), Denial> {
        self.users.decide(caller, need, Some(&self.leases))
    }
}

#[derive(Clone, Copy)]
enum Holder<'a> {
    Reader,
    User(&'a str, &'a User),
}

/// The rights of a caller other than root.
struct Rights<'a> {
    holder: Holder<'a>,
    users: &'a Users,
    leases: Option<&'a Leases>,
}

impl Rights<'_> {
    fn meet(&self, need: Need<'_>) -> bool {
        match (need, self.holder) {
            (Need::Login, _) | (Need::Inspect | Need::User(_) | Need::Role(_), Holder::Reader) => true,
            (Need::Inspect | Need::Administer, _) => false,
            (Need::User(wanted), Holder::User(name, _)) => wanted == name,
            (Need::Role(wanted), Holder::User(_, user)) => user.roles.contains(wanted),
            (Need::Keys(access, span), _) => self.cover(access, span),
            (Need::Request(request), _) => self.allow_request(request),
            (Need::Read(read), _) => self.allow_read(read),
            (Need::Entry(entry), _) => self.allow_entry(entry),
        }
    }

    fn allow_read(&self, read: &Read) -> bool {
        match read {
            Read::Key(key) => self.cover_key(Access::Read, key),
            Read::Request(request) => self.allow_request(request),
            Read::Signed(..) => false,
        }
    }

    fn allow_entry(&self, entry: &Entry) -> bool {
        match entry {
            Entry::Plain(SessionRequest { operation, .. }) => match operation {
                // The reply to a failed condition has the value.
                Operation::Set { key, condition, .. } | Operation::Delete { key, condition } => {
                    self.cover_key(to_write(condition.is_some() && !mutant!("users_condition_needs_no_read")), key)
                }
                Operation::InitCluster { .. } => false,
            },
            Entry::Request(_, request) => self.allow_request(request),
            Entry::Skip(_) | Entry::Tick(_) | Entry::LimitHistory(_) | Entry::Signed(..) => false,
        }
    }

    fn allow_request(&self, request: &Request) -> bool {
        if matches!(self.holder, Holder::Reader) {
            return request.is_read();
        }
        match request {
            Request::Txn(txn) => self.allow_txn(txn),
            Request::Grant { .. } | Request::Lease { with_keys: false, .. } => true,
            Request::KeepAlive(ids) => ids.iter().all(|id| self.cover_lease(Access::Write, *id)),
            Request::Revoke(id) => self.cover_lease(Access::Write, *id),
            Request::Lease { id, with_keys: true } => self.cover_lease(Access::Read, *id),
            Request::Leases { after, limit } => {
                let all = self.leases.iter().flat_map(|leases| leases.after(*after));
                all.take((*limit).min(MAX_REPLY_ITEMS) as usize).all(|(id, _)| self.cover_lease(Access::Read, *id))
            }
            Request::Compact(_)
            | Request::Switch
            | Request::Alarm { .. }
            | Request::SwitchTo4
            | Request::Restore(_)
            | Request::Users(_) => false,
        }
    }

    /// Checks both branches, so that the decision reveals nothing about the keys.
    fn allow_txn(&self, txn: &Txn) -> bool {
        // `EncodedRequest::set` has this form. Its read cannot run, so it must not bar a user that may only write.
        if let ([], [Op::Put(put)], [Op::Get(get)]) = (&txn.compares[..], &txn.success[..], &txn.failure[..])
            && matches!(&get.span, Span::Key(key) if *key == put.key)
        {
            return self.allow_put(put);
        }
        let allow = |op: &Op| match op {
            Op::Put(put) => self.allow_put(put),
            Op::Delete(Delete { span, previous }) => self.cover(to_write(*previous), span),
            Op::Get(get) => self.cover(Access::Read, &get.span),
            Op::Txn(txn) => mutant!("users_skip_nested_txn") || self.allow_txn(txn),
        };
        txn.compares.iter().all(|compare| self.cover(Access::Read, &compare.span))
            && txn.success.iter().chain(&txn.failure).all(allow)
    }

    fn allow_put(&self, Put { key, lifetime, previous, .. }: &Put) -> bool {
        let may_attach = match *lifetime {
            Lifetime::Lease(id) => self.cover_lease(Access::Write, id),
            Lifetime::Unlimited | Lifetime::Unchanged | Lifetime::Ttl(_) => true,
        };
        may_attach && self.cover_key(to_write(*previous), key)
    }

    fn cover_key(&self, access: Access, key: &[u8]) -> bool {
        parts(access).iter().all(|access| self.end_after(*access, key).is_some())
    }

    /// An empty span counts as its first key.
    fn cover(&self, access: Access, span: &Span) -> bool {
        let reaches = |end: &[u8]| match span {
            Span::Key(_) => true,
            Span::Between(_, wanted) => **wanted <= *end,
            Span::From(_) => mutant!("users_open_range_is_one_key"),
        };
        parts(access).iter().all(|access| {
            // The ranges of several roles can adjoin.
            let mut from = first_key(span);
            loop {
                match self.end_after(*access, from) {
                    Some(End::Before(end)) if !reaches(end) => from = end,
                    end => return end.is_some(),
                }
            }
        })
    }

    /// Looks at one key for each range of the caller, because a lease can have millions.
    fn cover_lease(&self, access: Access, id: LeaseId) -> bool {
        let Some(leases) = self.leases.filter(|_| !mutant!("users_lease_unchecked")) else { return true };
        let mut next = leases.keys_of(id).next();
        while let Some(key) = next {
            match self.end_after(access, key) {
                Some(End::Before(end)) => next = leases.keys_from(id, end.clone()).next(),
                end => return end.is_some(),
            }
        }
        true
    }

    /// Returns the farthest end among the caller's ranges that contain `key`. `access` is either reading or writing.
    fn end_after(&self, access: Access, key: &[u8]) -> Option<&End> {
        let reads = access == Access::Read;
        let Holder::User(_, user) = self.holder else { return reads.then_some(&End::Open) };
        let roles = user.roles.iter().filter_map(|name| self.users.roles.get(name));
        roles.filter_map(|role| if reads { &role.readable } else { &role.writable }.end_after(key)).max()
    }
}

const fn to_write(also_reads: bool) -> Access {
    if also_reads { Access::ReadWrite } else { Access::Write }
}

/// Different roles can permit the reading and the writing.
const fn parts(access: Access) -> &'static [Access] {
    match access {
        Access::Read => &[Access::Read],
        Access::Write => &[Access::Write],
        Access::ReadWrite => &[Access::Read, Access::Write],
    }
}
