//! Write tokens (BEP 5). A token proves that the sender of a write can receive responses at its source address.

use std::hash::Hasher;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use netbelt_wire::mutant;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use siphasher::sip::SipHasher24;

use super::endpoint::Endpoint;
use super::id::Id;

/// Interval at which the secret for write tokens is replaced. Tokens made with the previous secret stay valid (BEP 5).
const ROTATION_INTERVAL: Duration = Duration::from_mins(5);

/// Issues and checks write tokens. Holds the current secret and the previous secret.
#[derive(Clone, Debug)]
pub(super) struct Tokens {
    secrets: [[u8; 16]; 2],
    rotated_at: Time,
}

impl Tokens {
    pub(super) fn new(now: Time, rng: &mut ChaCha8Rng) -> Self {
        let mut tokens = Self { secrets: Default::default(), rotated_at: now };
        for secret in &mut tokens.secrets {
            rng.fill_bytes(secret);
        }
        tokens
    }

    /// Replaces the secret if the rotation interval has passed.
    pub(super) fn rotate(&mut self, now: Time, rng: &mut ChaCha8Rng) {
        if now.since(self.rotated_at) >= ROTATION_INTERVAL {
            self.rotated_at = now;
            self.secrets[1] = self.secrets[0];
            rng.fill_bytes(&mut self.secrets[0]);
        }
    }

    /// Returns the token that a node needs to store data under `target`. Of the node's address `to`, only the IP address affects the token.
    /// The node's port and id do not.
    pub(super) fn token(&self, to: Endpoint, target: Id) -> Bytes {
        Bytes::copy_from_slice(&token(&self.secrets[0], to, target))
    }

    pub(super) fn is_valid(&self, received: &[u8], from: Endpoint, target: Id) -> bool {
        self.secrets.iter().any(|secret| token(secret, from, target) == *received)
    }
}

fn token(secret: &[u8; 16], of: Endpoint, target: Id) -> [u8; 8] {
    let mut hasher = SipHasher24::new_with_key(secret);
    match of.ip() {
        _ if mutant!("dht_token_of_any_address") => {}
        IpAddr::V4(ip) => hasher.write(&ip.octets()),
        IpAddr::V6(ip) => hasher.write(&ip.octets()),
    }
    hasher.write(&target.0);
    hasher.finish().to_be_bytes()
}
