//! DHT items (BEP 44). An immutable item is addressed by the hash of its value, and a mutable item by its owner's key and a salt.

use bytes::{BufMut, Bytes, BytesMut};
use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use sha1::{Digest, Sha1};

use super::id::Id;

pub const MAX_SALT: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The value, bencoded, exactly as it was signed.
    pub value: Bytes,
    /// `None` if the item is immutable.
    pub signed: Option<Signed>,
}

/// The additional fields of a mutable item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The public key of the owner.
    pub key: [u8; 32],
    /// Distinguishes the items of one owner. An empty salt is the same as no salt.
    pub salt: Bytes,
    /// The sequence number (version), which is never negative.
    pub seq: i64,
    /// The owner's signature over the salt, the sequence number and the value.
    pub signature: [u8; 64],
}

impl Item {
    pub const fn immutable(value: Bytes) -> Self {
        Self { value, signed: None }
    }

    /// Creates and signs an item. The owner can later replace it with an item that has a higher `seq`.
    pub fn mutable(key: &SigningKey, salt: Bytes, seq: i64, value: Bytes) -> Self {
        let signature = key.sign(&signed_bytes(&salt, seq, &value)).to_bytes();
        Self { value, signed: Some(Signed { key: key.verifying_key().to_bytes(), salt, seq, signature }) }
    }

    /// Returns the id under which the item is stored.
    pub fn target(&self) -> Id {
        match &self.signed {
            None => Id(Sha1::digest(&self.value).into()),
            Some(signed) => mutable_target(&signed.key, &signed.salt),
        }
    }

    /// Returns true if the item is immutable or has a valid signature.
    pub fn is_genuine(&self) -> bool {
        let Some(Signed { key, salt, seq, signature }) = &self.signed else { return true };
        let key = VerifyingKey::from_bytes(key);
        key.is_ok_and(|key| {
            key.verify_strict(&signed_bytes(salt, *seq, &self.value), &Signature::from_bytes(signature)).is_ok()
        })
    }

    /// Returns the sequence number, or `None` if the item is immutable.
    pub fn seq(&self) -> Option<i64> {
        self.signed.as_ref().map(|signed| signed.seq)
    }
}

/// Returns the id of the mutable item with this public key and salt.
pub fn mutable_target(key: &[u8; 32], salt: &[u8]) -> Id {
    Id(Sha1::new().chain_update(key).chain_update(salt).finalize().into())
}

/// Returns the bytes to sign. These are the bencoded dictionary entries `salt`, `seq` and `v`, without the dictionary's delimiters.
fn signed_bytes(salt: &[u8], seq: i64, value: &[u8]) -> BytesMut {
    let mut out = BytesMut::with_capacity(salt.len() + value.len() + 40);
    if !salt.is_empty() {
        out.put_slice(format!("4:salt{}:", salt.len()).as_bytes());
        out.put_slice(salt);
    }
    out.put_slice(format!("3:seqi{seq}e1:v").as_bytes());
    out.put_slice(value);
    out
}
