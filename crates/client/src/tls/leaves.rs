//! The certificates (leaves) of a node: one for each of its keys. They exist only in memory. Also the leaves for clients.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard};

use netbelt_os::lock::Mutex;
use netbelt_wire::node_id::NodeId;
use pem::Pem;
use rcgen::{ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, SanType};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::ring::sign::any_ecdsa_type;
use rustls::pki_types::{PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::ciphers::new_key_pair;
use super::key::{CERTIFICATE, Key, KeyError, PRIVATE_KEY, encode, lasting_certificate};
use super::names::{CLIENT_PREFIX, key_name};
use super::trusted::KeyList;

/// Maximum number of host names and addresses in a leaf.
const MAX_HOSTS: usize = 256;

#[derive(Debug)]
pub(super) struct Leaves {
    id: NodeId,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    keys: KeyList,
    hosts: BTreeSet<String>,
    /// The name of each key that can sign, with its leaf.
    leaves: Vec<(String, Arc<CertifiedKey>)>,
}

impl Leaves {
    /// Creates the leaves of node `id`. `hosts` are the names and IP addresses that curl and browsers will accept for the node.
    pub(super) fn new(id: NodeId, keys: KeyList, hosts: BTreeSet<String>) -> Result<Self, KeyError> {
        let leaves = sign_all(id, &keys, &hosts)?;
        Ok(Self { id, current: Mutex::new(Current { keys, hosts, leaves }) })
    }

    /// Creates new leaves from `keys`. Changes nothing if that fails.
    pub(super) fn set_keys(&self, keys: &KeyList) -> Result<(), KeyError> {
        let mut current = self.current();
        current.leaves = sign_all(self.id, keys, &current.hosts)?;
        current.keys = Arc::clone(keys);
        Ok(())
    }

    /// Creates new leaves that are also valid for `host`.
    pub(super) fn add_host(&self, host: &str) -> Result<(), KeyError> {
        let mut current = self.current();
        if current.hosts.len() < MAX_HOSTS && current.hosts.insert(host.to_owned()) {
            current.leaves = sign_all(self.id, &current.keys, &current.hosts)?;
        }
        Ok(())
    }

    /// Returns the leaf of the first key that the other side trusts. `subjects` are the CAs that the other side has named.
    fn trusted<'a>(&self, subjects: impl Iterator<Item = &'a [u8]>) -> Option<Arc<CertifiedKey>> {
        let trusted: Vec<_> = subjects.filter_map(key_name).collect();
        self.current().leaves.iter().find(|(key, _)| trusted.contains(key)).map(|(_, leaf)| Arc::clone(leaf))
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock()
    }
}

impl ResolvesServerCert for Leaves {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let subjects = hello.certificate_authorities().unwrap_or_default().iter().map(AsRef::as_ref);
        self.trusted(subjects).or_else(|| self.current().leaves.first().map(|(_, leaf)| Arc::clone(leaf)))
    }
}

impl ResolvesClientCert for Leaves {
    fn resolve(&self, subjects: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.trusted(subjects.iter().copied())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

fn sign_all(
    id: NodeId,
    keys: &KeyList,
    hosts: &BTreeSet<String>,
) -> Result<Vec<(String, Arc<CertifiedKey>)>, KeyError> {
    let mut params = lasting_certificate(id.as_str());
    params.subject_alt_names = hosts.iter().filter_map(|host| alternative_name(host)).collect();
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    let mut leaves = Vec::new();
    for (key, issuer) in keys.iter().filter_map(|trusted| Some((&trusted.key, trusted.key.issuer()?))) {
        let private_key = new_key_pair()?;
        let leaf = params.signed_by(&private_key, &issuer)?;
        let signer = any_ecdsa_type(&PrivateKeyDer::Pkcs8(private_key.serialize_der().into()));
        let signer = signer.map_err(|_| rcgen::Error::CouldNotParseKeyPair)?;
        leaves.push((key.name().to_owned(), Arc::new(CertifiedKey::new(vec![leaf.der().clone()], signer))));
    }
    Ok(leaves)
}

/// A certificate that a client presents in place of the token, and its private key. Both are in PEM.
pub struct ClientFiles {
    pub certificate: String,
    pub private_key: String,
}

impl ClientFiles {
    /// Returns `None` if `key` is from a file for clients. The certificate is valid neither for a peer nor for a server.
    pub fn new(key: &Key) -> Result<Option<Self>, KeyError> {
        let Some(issuer) = key.issuer() else { return Ok(None) };
        let mut params = lasting_certificate(&format!("{CLIENT_PREFIX}etcd"));
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let private_key = new_key_pair()?;
        let leaf = params.signed_by(&private_key, &issuer)?;
        Ok(Some(Self {
            certificate: encode(&[Pem::new(CERTIFICATE, leaf.der().to_vec())]),
            private_key: encode(&[Pem::new(PRIVATE_KEY, private_key.serialize_der())]),
        }))
    }
}

/// Returns `None` if `host` is neither an IP address nor a valid host name.
pub(super) fn alternative_name(host: &str) -> Option<SanType> {
    match ServerName::try_from(host).ok()? {
        ServerName::IpAddress(ip) => Some(SanType::IpAddress(ip.into())),
        _ => host.trim_end_matches('.').try_into().ok().map(SanType::DnsName),
    }
}
