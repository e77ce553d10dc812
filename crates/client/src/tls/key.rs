//! The key file. Each key consists of PEM sections: the certificate of a CA, its private key, and a token for clients. A file for clients
//! has no private key, and a read-only file also has another token. A file may contain several keys, one after the other.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    date_time_ymd,
};
use rustls::pki_types::{CertificateDer, TrustAnchor};
use thiserror::Error;

use super::ciphers::{new_key_pair, provider};
use super::names::{KEY_PREFIX, key_name};

pub(super) const CERTIFICATE: &str = "CERTIFICATE";
pub(super) const PRIVATE_KEY: &str = "PRIVATE KEY";
const TOKEN: &str = "NETBELT TOKEN";
/// Random bytes in a new token. A token is written as 48 hexadecimal digits. These digits are valid base64, so the PEM section shows the
/// token itself.
const TOKEN_BYTES: usize = 24;
/// The start of a read-only token. It is valid base64 too.
const READ_ONLY: &str = "readonly";

pub struct Key {
    name: String,
    certificate: CertificateDer<'static>,
    pub(super) anchor: TrustAnchor<'static>,
    private_key: Option<KeyPair>,
    token: String,
}

/// The reason why a text is not a usable key.
#[derive(Debug, Error)]
pub enum KeyError {
    /// The text has no key.
    #[error("it contains no complete key")]
    Empty,
    /// A section is missing or damaged.
    #[error("a part of it is missing or damaged")]
    Damaged,
    /// `keygen` has not created the certificate.
    #[error("its certificate does not come from netbelt")]
    Foreign,
    /// A node could not create its own certificate.
    #[error("cannot create a certificate: {0}")]
    Create(#[from] rcgen::Error),
}

impl Key {
    /// Creates a new key from the random numbers of the operating system.
    pub fn generate() -> Result<Self, KeyError> {
        let private_key = new_key_pair()?;
        let name = &blake3::hash(private_key.public_key_raw()).to_hex()[..8];
        let certificate = authority(name).self_signed(&private_key)?;
        let mut random = [0; TOKEN_BYTES];
        let filled = provider().secure_random.fill(&mut random);
        filled.map_err(|_| rcgen::Error::RingUnspecified)?;
        let token = random.iter().map(|byte| format!("{byte:02x}")).collect();
        Self::new(certificate.der().clone(), Some(private_key), token)
    }

    /// Returns the keys in the text of a key file. There is at least one.
    pub fn parse_all(text: &[u8]) -> Result<Vec<Self>, KeyError> {
        let sections = pem::parse_many(text).map_err(|_| KeyError::Damaged)?;
        let keys = sections.chunk_by(|_, next| next.tag() != CERTIFICATE).map(Self::of_sections);
        let keys: Vec<_> = keys.collect::<Result<_, _>>()?;
        if keys.is_empty() { Err(KeyError::Empty) } else { Ok(keys) }
    }

    /// Returns the keys of which `text` has the certificates. They verify nodes, and have no token.
    pub(crate) fn parse_authorities(text: &[u8]) -> Result<Vec<Self>, KeyError> {
        let sections = pem::parse_many(text).map_err(|_| KeyError::Damaged)?;
        let certificates = sections.into_iter().filter(|section| section.tag() == CERTIFICATE);
        certificates.map(|section| Self::of_authority(section.into_contents().into())).collect()
    }

    /// Returns eight hexadecimal digits that identify the key in messages. They are no secret.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns true if a node can run with this key. A key from a file for clients has no private key.
    pub const fn can_sign(&self) -> bool {
        self.private_key.is_some()
    }

    /// Returns the text of a key file for nodes.
    pub fn node_file(&self) -> String {
        self.file("for nodes and clients", self.private_key.as_ref(), &self.token)
    }

    /// Returns the text of a key file for clients.
    pub fn client_file(&self) -> String {
        if self.is_read_only() { self.read_only_file() } else { self.file("for clients only", None, &self.token) }
    }

    #[doc(hidden)]
    pub fn is_read_only(&self) -> bool {
        self.token.starts_with(READ_ONLY)
    }

    /// Returns the text of a key file for clients that can only read.
    #[doc(hidden)]
    pub fn read_only_file(&self) -> String {
        self.file("for clients that only read", None, &self.read_only_token())
    }

    /// Returns a hash of the token, so the file of a node need not contain it, and its holder cannot compute the token.
    pub(super) fn read_only_token(&self) -> String {
        if self.is_read_only() {
            return self.token.clone();
        }
        let hash = blake3::Hash::from(blake3::derive_key("netbelt read-only token 1", self.token.as_bytes()));
        format!("{READ_ONLY}{}", &hash.to_hex()[..2 * TOKEN_BYTES])
    }

    /// Returns the certificate of the CA in PEM, without any secret.
    #[doc(hidden)]
    pub fn authority_file(&self) -> String {
        encode(&[Pem::new(CERTIFICATE, self.certificate.to_vec())])
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        (&self.certificate, &self.token, self.can_sign()) == (&other.certificate, &other.token, other.can_sign())
    }

    pub(super) fn issuer(&self) -> Option<Issuer<'static, &KeyPair>> {
        Some(Issuer::new(authority(&self.name), self.private_key.as_ref()?))
    }

    fn new(
        certificate: CertificateDer<'static>,
        private_key: Option<KeyPair>,
        token: String,
    ) -> Result<Self, KeyError> {
        let authority = Self::of_authority(certificate)?;
        let belongs = |key: &KeyPair| authority.anchor.subject_public_key_info.ends_with(key.public_key_raw());
        if token.len() < 2 * TOKEN_BYTES || !private_key.as_ref().is_none_or(belongs) {
            return Err(KeyError::Damaged);
        }
        Ok(Self { private_key, token, ..authority })
    }

    fn of_authority(certificate: CertificateDer<'static>) -> Result<Self, KeyError> {
        let anchor = webpki::anchor_from_trusted_cert(&certificate).map_err(|_| KeyError::Damaged)?.to_owned();
        let name = key_name(&anchor.subject).ok_or(KeyError::Foreign)?;
        Ok(Self { name, certificate, anchor, private_key: None, token: String::new() })
    }

    fn of_sections(sections: &[Pem]) -> Result<Self, KeyError> {
        let find = |tag| sections.iter().find(|section| section.tag() == tag).map(Pem::contents);
        let certificate = find(CERTIFICATE).ok_or(KeyError::Damaged)?.to_vec().into();
        let private_key = find(PRIVATE_KEY).map(KeyPair::try_from).transpose().map_err(|_| KeyError::Damaged)?;
        Self::new(certificate, private_key, STANDARD.encode(find(TOKEN).unwrap_or_default()))
    }

    fn file(&self, purpose: &str, private_key: Option<&KeyPair>, token: &str) -> String {
        let token = STANDARD.decode(token).expect("a token is base64");
        let mut sections = vec![Pem::new(CERTIFICATE, self.certificate.to_vec())];
        sections.extend(private_key.map(|key| Pem::new(PRIVATE_KEY, key.serialize_der())));
        sections.push(Pem::new(TOKEN, token));
        let sections = encode(&sections);
        format!("# {KEY_PREFIX}{}, {purpose}. Keep this file secret.\n{sections}", self.name)
    }
}

pub(super) fn encode(sections: &[Pem]) -> String {
    pem::encode_many_config(sections, EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// Prints only the name, never a secret.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{KEY_PREFIX}{}", self.name)
    }
}

/// Returns the settings of a certificate that is valid from 1970 to the year 4096.
pub(super) fn lasting_certificate(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(4096, 1, 1);
    params
}

fn authority(name: &str) -> CertificateParams {
    let mut params = lasting_certificate(&format!("{KEY_PREFIX}{name}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn file_keeps_several_keys_in_order() {
        let first = Key::generate().unwrap();
        let second = Key::generate().unwrap();
        let text = (first.node_file() + &second.client_file()).replace('\n', "\r\n");
        let keys = Key::parse_all(text.as_bytes()).unwrap();
        let facts: Vec<_> = keys.iter().map(|key| (key.name(), key.token(), key.can_sign())).collect();
        assert_eq!(facts, [(first.name(), first.token(), true), (second.name(), second.token(), false)]);
        assert!(text.contains(first.token()) && !second.client_file().contains(PRIVATE_KEY));
    }

    #[test]
    fn read_only_file_stays_read_only_and_hides_the_token() {
        let key = Key::generate().unwrap();
        let text = key.read_only_file();
        let read = Key::parse_all(text.as_bytes()).unwrap().remove(0);
        assert!(!text.contains(key.token()) && text.contains(read.token()) && !read.can_sign());
        assert_eq!([read.read_only_file(), read.client_file()], [text.clone(), text]);
    }

    #[test]
    fn truncated_file_is_rejected() {
        let text = Key::generate().unwrap().node_file();
        for length in 0..text.trim_end().len() {
            assert!(Key::parse_all(&text.as_bytes()[..length]).is_err(), "{length}");
        }
    }

    #[test]
    fn private_key_of_another_certificate_is_rejected() {
        let first = Key::generate().unwrap();
        let second = Key::generate().unwrap();
        let mixed = first.file("", second.private_key.as_ref(), first.token());
        assert_matches!(Key::parse_all(mixed.as_bytes()), Err(KeyError::Damaged));
    }
}
