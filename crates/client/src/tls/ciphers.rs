//! The algorithms: those of ring, with keys on the curve P-256.

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::crypto::{CryptoProvider, ring};
use rustls::{CipherSuite, SupportedCipherSuite};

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

/// Returns IANA's names of the suites of TLS 1.2.
pub fn tls12_names() -> impl Iterator<Item = String> {
    provider().cipher_suites.into_iter().filter(|suite| suite.tls13().is_none()).map(name)
}

fn name(suite: SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite())
}

/// The suites that an operator allows, at least one. rustls offers a version of TLS only if it has a suite.
#[derive(Clone, Debug)]
pub struct Suites {
    /// Some of [`tls12_names`].
    pub tls12: Vec<String>,
    pub has_tls13: bool,
}

impl Default for Suites {
    fn default() -> Self {
        Self { tls12: tls12_names().collect(), has_tls13: true }
    }
}

impl Suites {
    pub fn provider(&self) -> CryptoProvider {
        let mut provider = provider();
        provider.cipher_suites.retain(|&suite| match suite.tls13() {
            Some(_) => self.has_tls13,
            None => self.tls12.contains(&name(suite)),
        });
        provider
    }
}

pub(super) fn new_key_pair() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}
