//! The algorithms: those of ring, with keys on the curve P-256.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::CipherSuite;
use rustls::crypto::{CryptoProvider, ring};

/// Prefers AES-128, which is the fastest cipher on most servers.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but sync-peer needs it anyway, and it builds quickly"
)]
pub fn provider() -> CryptoProvider {
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    provider
}

pub(super) fn new_key_pair() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}
