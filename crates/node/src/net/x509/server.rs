//! The operator's certificate and CAs for the clients of a node. The settings follow their files.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use netbelt_base::threads;
use netbelt_client::tls::{self, Keyring, ServerConfigs};
use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_util::sync::CancellationToken;
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::Certificate;
use super::files::{FileError, PemFile};
use super::trust::{Authorities, signature_methods};

/// Reading the files works with every way to replace them, such as the symbolic links of a Kubernetes Secret.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Paths {
    /// The node's certificate, followed by its intermediates.
    pub chain: PathBuf,
    pub key: PathBuf,
    /// The CAs of the clients. Without them, a client needs a token or a certificate from the key file.
    pub authorities: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq)]
struct Contents {
    chain: PemFile,
    key: PemFile,
    authorities: Option<PemFile>,
}

impl Paths {
    fn read(&self) -> Result<Contents, FileError> {
        let authorities = self.authorities.as_deref().map(PemFile::read).transpose()?;
        Ok(Contents { chain: PemFile::read(&self.chain)?, key: PemFile::read(&self.key)?, authorities })
    }
}

#[derive(Debug)]
pub struct Certificates(Mutex<Current>);

#[derive(Clone, Debug)]
pub(crate) struct Current {
    pub(crate) configs: ServerConfigs,
    /// Cancelled when one of the CAs is removed.
    pub(crate) distrusted: CancellationToken,
    loaded: Arc<Loaded>,
}

impl Certificates {
    /// Loads the files, and loads them again whenever they change. `keys` are those of the node.
    pub fn open(paths: Paths, keys: &Arc<Keyring>) -> Result<Arc<Self>, FileError> {
        let (contents, chain) = (paths.read()?, paths.chain.clone());
        let certificates = Arc::new(Self(Mutex::new(Current::new(&contents, keys)?)));
        let followed = Arc::downgrade(&certificates);
        // A read can block on a network disk.
        threads::spawn("certificates", move || follow(&followed, &paths, contents))
            .map_err(|error| FileError::new(&chain, error))?;
        tracing::info!("clients other than netbelt's get the certificate {}, and must trust its CA", chain.display());
        Ok(certificates)
    }

    pub(crate) fn current(&self) -> Current {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn replace(&self, contents: &Contents) -> Result<(), FileError> {
        let old = self.current();
        let mut new = Current::new(contents, &old.loaded.keys)?;
        let keeps_all = new.loaded.authorities.include(&old.loaded.authorities);
        if keeps_all {
            new.distrusted = old.distrusted.clone();
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = new;
        if !keeps_all {
            old.distrusted.cancel();
        }
        Ok(())
    }
}

/// A change applies when two reads in a row agree, because a renewal writes several files.
fn follow(certificates: &Weak<Certificates>, paths: &Paths, first: Contents) {
    let (mut applied, mut previous, mut was_valid) = (Ok(first.clone()), Ok(first), true);
    while let Some(certificates) = certificates.upgrade() {
        let contents = paths.read();
        if contents == previous && contents != applied {
            applied = contents.clone();
            match previous.and_then(|contents| certificates.replace(&contents)) {
                Ok(()) => tracing::info!("reloaded the certificates"),
                Err(error) => tracing::error!("keeps the old certificates: {error}"),
            }
        }
        // The node keeps running, because its peers need its vote.
        let is_valid = certificates.current().loaded.leaf.check_dates(UnixTime::now()).is_ok();
        if was_valid && !is_valid {
            tracing::error!(
                "{} has expired or is not valid yet, so clients reject it. Renew it",
                paths.chain.display()
            );
        }
        (previous, was_valid) = (contents, is_valid);
        #[expect(clippy::disallowed_methods, reason = "the files are polled")]
        std::thread::sleep(CHECK_INTERVAL);
    }
}

impl Current {
    fn new(contents: &Contents, keys: &Arc<Keyring>) -> Result<Self, FileError> {
        let (identity, leaf) = contents.chain.with_key(&contents.key)?;
        let authorities = contents.authorities.as_ref().map(Authorities::parse).transpose()?.unwrap_or_default();
        let loaded = Arc::new(Loaded { identity: Arc::new(identity), leaf, authorities, keys: Arc::clone(keys) });
        let configs = ServerConfigs::new(loaded.clone(), loaded.clone());
        Ok(Self { configs, distrusted: CancellationToken::new(), loaded })
    }
}

#[derive(Debug)]
struct Loaded {
    identity: Arc<CertifiedKey>,
    leaf: Certificate,
    authorities: Authorities,
    keys: Arc<Keyring>,
}

impl ResolvesServerCert for Loaded {
    /// Returns the certificate from the key file only for a host name that it alone has.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let from_key = || {
            let name = ServerName::try_from(hello.server_name()?).ok()?.to_owned();
            let has_name = |leaf: &CertificateDer<'_>| {
                EndEntityCert::try_from(leaf).and_then(|leaf| leaf.verify_is_valid_for_subject_name(&name)).is_ok()
            };
            let own = self.keys.server(false)?.cert_resolver.resolve(hello)?;
            (has_name(own.cert.first()?) && !has_name(&self.leaf.as_leaf)).then_some(own)
        };
        from_key().or_else(|| Some(Arc::clone(&self.identity)))
    }
}

impl ClientCertVerifier for Loaded {
    /// Only a key verifies a certificate that names a key as its issuer. The gate relies on that.
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if tls::issuer_name(leaf).is_some() {
            return self.keys.verifier().verify_client_cert(leaf, intermediates, now);
        }
        self.authorities.verify(&Certificate::parse(leaf)?, intermediates, KeyUsage::client_auth(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    /// A client can present a token instead, and a probe needs neither.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// With a list, Go's clients would withhold a foreign certificate, and the log could not name the cause.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    signature_methods!();
}
