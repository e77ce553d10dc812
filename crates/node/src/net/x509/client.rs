//! The settings for a connection to etcd.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use netbelt_client::tls::ciphers::provider;
use rustls::ClientConfig;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use webpki::KeyUsage;

use super::certificate::Certificate;
use super::files::{FileError, PemFile};
use super::trust::{Authorities, signature_methods};

/// `identity` is the client's certificate and key. Without `authority`, any server is accepted.
pub(crate) fn config(
    authority: Option<&Path>,
    identity: Option<&(PathBuf, PathBuf)>,
) -> Result<ClientConfig, FileError> {
    let authorities = authority.map(|path| Authorities::parse(&PemFile::read(path)?)).transpose()?;
    let config = ClientConfig::builder_with_provider(Arc::new(provider())).with_safe_default_protocol_versions();
    let config = config.expect("ring supports both versions").dangerous();
    let config = config.with_custom_certificate_verifier(Arc::new(Verifier(authorities)));
    let mut config = match identity {
        Some((chain, key)) => {
            let (identity, leaf) = PemFile::read(chain)?.with_key(&PemFile::read(key)?)?;
            if leaf.check_dates(UnixTime::now()).is_err() {
                tracing::warn!("{} has expired or is not valid yet. Renew it", chain.display());
            }
            config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
        None => config.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

#[derive(Debug)]
struct Verifier(Option<Authorities>);

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(authorities) = &self.0 {
            let leaf = Certificate::parse(leaf)?;
            leaf.check_dates(now)?;
            // etcdctl also takes the server's own certificate in place of its CA.
            if !authorities.contain(&leaf) {
                authorities.verify(&leaf, intermediates, KeyUsage::server_auth(), now)?;
            }
            verify_server_name(&(&leaf.as_leaf).try_into()?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}
