//! Opens connections, with or without TLS.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::either::Either;

use crate::Result;

pub(crate) type Socket = Either<TcpStream, TlsStream<TcpStream>>;

pub(crate) trait BlockingSocket: Read + Write {}
impl<T: Read + Write> BlockingSocket for T {}

pub(crate) struct Connector {
    tls: Option<Arc<ClientConfig>>,
}

impl Connector {
    pub(crate) fn from_env() -> Result<Self> {
        Ok(Self { tls: std::env::var_os("LOAD_CERTS").map(|dir| tls_config(dir.as_ref())).transpose()? })
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    pub(crate) async fn connect(&self, addr: &str) -> Result<Socket> {
        let stream = TcpStream::connect(addr).await?;
        stream.set_nodelay(true)?;
        let Some(config) = self.tls.clone() else { return Ok(Either::Left(stream)) };
        Ok(Either::Right(TlsConnector::from(config).connect(stream.peer_addr()?.ip().into(), stream).await?))
    }

    pub(crate) fn connect_blocking(&self, addr: &str, read_timeout: Duration) -> Result<Box<dyn BlockingSocket>> {
        let stream = std::net::TcpStream::connect(addr)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(read_timeout))?;
        let Some(config) = self.tls.clone() else { return Ok(Box::new(stream)) };
        Ok(Box::new(StreamOwned::new(ClientConnection::new(config, stream.peer_addr()?.ip().into())?, stream)))
    }
}

/// Returns the server's side of TLS. It asks for no certificate, because handshakes are not measured.
pub(crate) fn acceptor_from_env() -> Result<Option<TlsAcceptor>> {
    let Some(dir) = std::env::var_os("LOAD_CERTS").map(PathBuf::from) else { return Ok(None) };
    let chain = vec![CertificateDer::from_pem_file(dir.join("server.crt"))?];
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(dir.join("server.key"))?)?;
    Ok(Some(Arc::new(config).into()))
}

/// Offers one cipher, so that all servers use the same.
#[expect(deprecated, reason = "the nodes use ring too, although it has no post-quantum key exchange")]
fn provider() -> Arc<CryptoProvider> {
    let cipher_suites = vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256];
    Arc::new(CryptoProvider { cipher_suites, ..ring::default_provider() })
}

fn tls_config(dir: &Path) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.crt"))?)?;
    let chain = vec![CertificateDer::from_pem_file(dir.join("client.crt"))?];
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(dir.join("client.key"))?)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}
