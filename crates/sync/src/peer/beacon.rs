//! Announces a device's port on the local network, in a form that only its known peers can recognise.
//!
//! Two devices that know each other's public keys share a secret (Diffie-Hellman, X25519). An announcement contains one tag per peer,
//! computed from this secret and a fresh nonce. A peer can find its own tag, but other devices see only random bytes. An announcement only
//! suggests where to connect. The handshake then authenticates the device.

use ed25519_dalek::{SigningKey, VerifyingKey};

const MAGIC: &[u8; 4] = b"nbs1";
const NONCE_BYTES: usize = 8;
const MARK_BYTES: usize = 8;
/// Maximum number of peers that can discover a device. Each peer adds bytes to the announcement, which must fit into one datagram.
pub const MOST_PEERS: usize = 140;

/// Creates this device's announcements and recognises those of its peers.
pub struct Beacon {
    own: [u8; 32],
    peers: Vec<([u8; 32], [u8; 32])>,
}

impl Beacon {
    /// Creates a beacon that only the first [`MOST_PEERS`] of `peers` can recognise. The other peers cannot discover this device, so they
    /// must be configured with its address.
    pub fn new<'a>(key: &SigningKey, peers: impl IntoIterator<Item = &'a VerifyingKey>) -> Self {
        let secret = key.to_scalar_bytes();
        let shared = |peer: &VerifyingKey| {
            let point = peer.to_montgomery().mul_clamped(secret);
            (peer.to_bytes(), blake3::derive_key("netbelt 2026-12 announcements between two devices", point.as_bytes()))
        };
        Self { own: key.verifying_key().to_bytes(), peers: peers.into_iter().take(MOST_PEERS).map(shared).collect() }
    }

    /// Returns a packet that announces this device and its listening `port`. Use a new `nonce` for each call.
    pub fn announce(&self, port: u16, nonce: u64) -> Vec<u8> {
        let mut packet = [&MAGIC[..], &nonce.to_be_bytes(), &port.to_be_bytes()].concat();
        for (_, secret) in &self.peers {
            let mark = mark(secret, &packet[..MAGIC.len() + NONCE_BYTES + 2], &self.own);
            packet.extend_from_slice(&mark);
        }
        packet
    }

    /// Returns the public key and port of the peer that sent `packet`, or `None` if the sender is not a known peer.
    pub fn recognise(&self, packet: &[u8]) -> Option<([u8; 32], u16)> {
        let (head, marks) = packet.split_at_checked(MAGIC.len() + NONCE_BYTES + 2)?;
        if !head.starts_with(MAGIC) || marks.len() > MARK_BYTES * MOST_PEERS {
            return None;
        }
        let port = u16::from_be_bytes(*head.last_chunk()?);
        let is_for_us = |(peer, secret): &&([u8; 32], [u8; 32])| {
            let expected = mark(secret, head, peer);
            marks.as_chunks::<MARK_BYTES>().0.contains(&expected)
        };
        self.peers.iter().find(is_for_us).map(|(peer, _)| (*peer, port))
    }
}

fn mark(secret: &[u8; 32], head: &[u8], from: &[u8; 32]) -> [u8; MARK_BYTES] {
    let hash = blake3::keyed_hash(secret, &[head, from].concat());
    *hash.as_bytes().first_chunk().expect("a hash is longer")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_peers_recognise_an_announcement() {
        let keys = [1, 2, 3].map(|seed| SigningKey::from_bytes(&[seed; 32]));
        let public = keys.each_ref().map(SigningKey::verifying_key);
        let one = Beacon::new(&keys[0], [&public[1]]);
        let two = Beacon::new(&keys[1], [&public[2], &public[0]]);
        let three = Beacon::new(&keys[2], [&public[0], &public[1]]);
        let packet = one.announce(7000, 5);
        assert_eq!(two.recognise(&packet), Some((public[0].to_bytes(), 7000)));
        assert_eq!(three.recognise(&packet), None);
        assert_eq!(one.recognise(&packet), None);
        assert_ne!(packet[14..], one.announce(7000, 6)[14..], "no two announcements are alike");
        for len in 0..packet.len() {
            assert_eq!(two.recognise(&packet[..len]), None, "cut after {len} bytes");
        }
    }
}
