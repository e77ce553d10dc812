//! Hashes and verifies passwords with bcrypt. That takes about 0.1 s, so it runs beside the node's thread, one login at a time.

use std::collections::HashMap;
use std::sync::Arc;

use netbelt_base::threads;
use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::caller::Name;
use netbelt_protocols::kv::users::{Hash, Users};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// bcrypt ignores further bytes.
pub(crate) const MAX_PASSWORD_BYTES: usize = 72;
/// etcd's default.
const COST: u32 = 10;
/// The number of passwords that wait or are in work. The last one waits for about 13 s.
const MAX_QUEUED: usize = 128;

/// The queue is full, or no thread can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Busy;

#[derive(Debug, Default)]
pub(crate) struct Passwords {
    /// For each user, a digest of its hash and of the password that has matched it. HTTP Basic sends a password with every request.
    verified: Mutex<HashMap<Name, blake3::Hash>>,
    logins: Queue,
    /// New passwords have a queue of their own, so that a flood of logins cannot delay the replacement of a stolen one.
    changes: Queue,
}

#[derive(Debug)]
struct Queue {
    places: Semaphore,
    turn: Arc<Semaphore>,
}

impl Default for Queue {
    fn default() -> Self {
        Self { places: Semaphore::new(MAX_QUEUED), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Queue {
    async fn wait_for_turn(&self) -> Result<OwnedSemaphorePermit, Busy> {
        let _place = self.places.try_acquire().or(Err(Busy))?;
        Arc::clone(&self.turn).acquire_owned().await.or(Err(Busy))
    }
}

impl Passwords {
    /// `password` must have at most [`MAX_PASSWORD_BYTES`].
    pub(crate) async fn hash(&self, password: &[u8]) -> Result<Hash, Busy> {
        assert!(password.len() <= MAX_PASSWORD_BYTES, "bcrypt would truncate the password");
        let password = password.to_vec();
        let hashed = compute(self.changes.wait_for_turn().await?, move || bcrypt::hash(password, COST)).await?;
        hashed.map(Hash::from).or(Err(Busy)) // fails only without random numbers
    }

    /// Returns true if [`Self::verify`] has accepted this password for this hash.
    pub(crate) fn is_verified(&self, name: &str, hash: &str, password: &[u8]) -> bool {
        let digest = digest(hash, password);
        self.verified.lock().get(name) == Some(&digest) // compares in constant time
    }

    pub(crate) async fn verify(&self, name: &Name, hash: &Hash, password: &[u8]) -> Result<bool, Busy> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Ok(false);
        } else if self.is_verified(name, hash, password) {
            return Ok(true);
        }
        let turn = self.logins.wait_for_turn().await?;
        // Many clients of one user often start together.
        if self.is_verified(name, hash, password) {
            return Ok(true);
        }
        let own_hash = Arc::clone(hash);
        let own_password = password.to_vec();
        let verify = move || bcrypt::verify(own_password, &own_hash).unwrap_or(false); // a malformed hash matches nothing
        let turn = Arc::new(turn); // the next login must find the result
        let is_right = compute(Arc::clone(&turn), verify).await?;
        if is_right {
            self.verified.lock().insert(Arc::clone(name), digest(hash, password));
        }
        Ok(is_right)
    }

    /// Drops the digests of deleted users.
    pub(crate) fn retain(&self, users: &Users) {
        self.verified.lock().retain(|name, _| users.users.contains_key(name));
    }
}

/// The thread keeps `turn`, because its caller may be cancelled.
async fn compute<T: Send + 'static>(
    turn: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Busy> {
    let work = move || {
        let _turn = turn;
        Ok(work())
    };
    threads::blocking("passwords", work).await.or(Err(Busy))
}

fn digest(hash: &str, password: &[u8]) -> blake3::Hash {
    blake3::Hasher::new().update(&hash.len().to_be_bytes()).update(hash.as_bytes()).update(password).finalize()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn password_matches_only_in_full() {
        let passwords = Passwords::default();
        let name = Name::from("ada");
        let longest = [b'x'; MAX_PASSWORD_BYTES];
        let hash = bcrypt::hash(longest, 4).unwrap().into();
        for (password, is_right) in [(&longest[1..], false), (&[b'x'; MAX_PASSWORD_BYTES + 1], false), (&longest, true)]
        {
            assert_eq!(passwords.verify(&name, &hash, password).await, Ok(is_right));
            assert_eq!(passwords.is_verified(&name, &hash, password), is_right);
        }
        assert!(!passwords.is_verified(&name, "another hash", &longest));
        assert_eq!(passwords.verify(&name, &"".into(), b"").await, Ok(false));
    }

    #[tokio::test]
    async fn full_queue_rejects_only_unknown_passwords() {
        let passwords = Passwords::default();
        let name = Name::from("ada");
        let hash = bcrypt::hash("right", 4).unwrap().into();
        assert_eq!(passwords.verify(&name, &hash, b"right").await, Ok(true));
        let _turn = passwords.logins.wait_for_turn().await.unwrap();
        let mut waiting = Vec::from_iter((0..MAX_QUEUED).map(|_| Box::pin(passwords.verify(&name, &hash, b"wrong"))));
        for login in &mut waiting {
            assert_eq!(tokio::task::unconstrained(login).now_or_never(), None);
        }
        assert_eq!(passwords.verify(&name, &hash, b"wrong").await, Err(Busy));
        assert_eq!(passwords.verify(&name, &hash, b"right").await, Ok(true));
        assert!(passwords.hash(b"new").await.is_ok());
    }
}
