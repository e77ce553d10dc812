//! The keys of a node or a client, and the TLS settings that result from them.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};

use super::ciphers::provider;
use super::key::{Key, KeyError};
use super::leaves::Leaves;
use super::names::{NODE_PREFIX, issuer_name};
use super::verify::Verifier;
use netbelt_protocols::node_id::NodeId;

static INSTALLED: OnceLock<Arc<Keyring>> = OnceLock::new();

#[derive(Debug)]
pub struct Keyring {
    keys: Arc<[Key]>,
    token_hashes: Vec<blake3::Hash>,
    pub(crate) client: Arc<ClientConfig>,
    server: Option<(Arc<ServerConfig>, Arc<Leaves>)>,
    /// True while a cluster moves to keys. The node then also accepts and opens connections without TLS.
    pub(crate) allows_plain: bool,
}

/// The settings of a process that is a node of the cluster.
#[derive(Debug)]
pub struct Node {
    pub id: NodeId,
    /// The host names and IP addresses under which clients reach the node.
    pub hosts: BTreeSet<String>,
    /// Whether the node also accepts and opens connections without TLS.
    pub allows_plain: bool,
}

impl Keyring {
    /// Creates the keyring of a node, or of a client if `node` is `None`. All `keys` are trusted. A node presents a certificate from the
    /// first key that the other side trusts.
    pub fn new(keys: Vec<Key>, node: Option<Node>) -> Result<Self, KeyError> {
        let keys: Arc<[Key]> = keys.into();
        let provider = Arc::new(provider());
        let verifier = Arc::new(Verifier::new(&keys, provider.signature_verification_algorithms));
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
        let client =
            client.expect("ring supports TLS 1.3").dangerous().with_custom_certificate_verifier(verifier.clone());
        let allows_plain = node.as_ref().is_some_and(|node| node.allows_plain);
        let (mut client, server) = match node {
            None => (client.with_no_client_auth(), None),
            Some(Node { id, hosts, .. }) => {
                let leaves = Arc::new(Leaves::new(id, Arc::clone(&keys), hosts)?);
                let mut client = client.with_client_cert_resolver(leaves.clone());
                client.alpn_protocols = vec![b"http/1.1".to_vec(), format!("{NODE_PREFIX}{id}").into_bytes()];
                (client, Some((Arc::new(server_config(provider, verifier, Arc::clone(&leaves))), leaves)))
            }
        };
        client.resumption = Resumption::disabled();
        let token_hashes = keys.iter().map(|key| blake3::hash(key.token().as_bytes())).collect();
        Ok(Self { keys, token_hashes, client: Arc::new(client), server, allows_plain })
    }

    /// Makes these the keys of all released functions that take no keyring. Only the first call has an effect.
    pub fn install(self) {
        INSTALLED.get_or_init(|| Arc::new(self));
    }

    pub(crate) fn installed() -> Option<&'static Self> {
        INSTALLED.get().map(Arc::as_ref)
    }

    pub(crate) fn share_installed() -> Option<Arc<Self>> {
        INSTALLED.get().cloned()
    }

    pub(crate) const fn is_node(&self) -> bool {
        self.server.is_some()
    }

    pub(crate) fn server(&self) -> Option<Arc<ServerConfig>> {
        self.server.as_ref().map(|(config, _)| Arc::clone(config))
    }

    pub fn names(&self) -> Vec<String> {
        self.keys.iter().map(|key| key.name().to_owned()).collect()
    }

    /// Returns true if `token` belongs to one of the keys. Hashes are compared, so the duration reveals nothing about a token.
    pub(crate) fn accepts_token(&self, token: &[u8]) -> bool {
        self.token_hashes.contains(&blake3::hash(token))
    }

    /// Returns the token of the key that has signed a server's verified certificate. The server must not learn the other tokens.
    pub(crate) fn token_for(&self, leaf: &CertificateDer<'_>) -> Option<&str> {
        let issuer = issuer_name(leaf)?;
        self.keys.iter().find(|key| key.name() == issuer).map(Key::token)
    }

    /// Makes the node's certificates valid for `host`, under which an authenticated peer has dialled this node.
    pub(crate) fn add_host(&self, host: &str) {
        if let Some(Err(error)) = self.server.as_ref().map(|(_, leaves)| leaves.add_host(host)) {
            tracing::warn!("curl and browsers cannot use the name {host}: {error}");
        }
    }
}

fn server_config(provider: Arc<CryptoProvider>, verifier: Arc<Verifier>, leaves: Arc<Leaves>) -> ServerConfig {
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let mut config =
        builder.expect("ring supports TLS 1.3").with_client_cert_verifier(verifier).with_cert_resolver(leaves);
    config.send_tls13_tickets = 0; // a peer treats each byte that arrives on its link as the end of the connection
    config
}
