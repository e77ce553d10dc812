//! The operator's certificate and CAs for the clients or the peers of a node. The settings follow their files.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use netbelt_base::threads;
use netbelt_client::tls::ciphers::Suites;
use netbelt_client::tls::{self, Certified, Keyring, ServerConfigs};
use netbelt_os::lock::Mutex;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, ClientConfig, DistinguishedName};
use tokio_util::sync::CancellationToken;
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::Certificate;
use super::client;
use super::files::{FileError, PemFile};
use super::names::AllowedNames;
use super::trust::{Authorities, peer_problem_in, problem_in, signature_methods};
use super::validity::Validity;

/// Reading the files works with every way to replace them, such as the symbolic links of a Kubernetes Secret.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A bundle can have hundreds of CAs.
const MAX_DATE_WARNINGS: usize = 4;

#[derive(Debug)]
pub struct Paths {
    /// The node's certificate, followed by its intermediates.
    pub chain: PathBuf,
    pub key: PathBuf,
    /// The CAs of the other side.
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

/// The settings that a reload keeps.
#[derive(Clone, Debug)]
struct Rules {
    suites: Suites,
    keys: Option<Arc<Keyring>>,
    /// Present if the other side must be a peer.
    peers: Option<AllowedNames>,
}

#[derive(Debug)]
pub struct Certificates(Mutex<Current>);

#[derive(Clone, Debug)]
pub(crate) struct Current {
    pub(crate) configs: ServerConfigs,
    /// Cancelled when one of the CAs is removed.
    pub(crate) distrusted: CancellationToken,
    loaded: Arc<Loaded>,
    /// Why the present files are not in use.
    reload_failure: Option<FileError>,
}

impl Certificates {
    /// Loads the files, and loads them again whenever they change. `keys` are those of the node, if they apply to the same port.
    /// Otherwise the handshake alone admits a client: it demands a certificate if there are CAs.
    pub fn open(paths: Paths, keys: Option<&Arc<Keyring>>, suites: Suites) -> Result<Arc<Self>, FileError> {
        let chain = paths.chain.clone();
        let certificates = Self::start(paths, Rules { suites, keys: keys.cloned(), peers: None })?;
        tracing::info!("clients other than netbelt's get the certificate {}, and must trust its CA", chain.display());
        Ok(certificates)
    }

    /// Like [`Self::open`], for the peer ports and for dialling them.
    pub fn open_for_peers(
        [chain, key, authorities]: [PathBuf; 3],
        suites: Suites,
        names: AllowedNames,
    ) -> Result<Arc<Self>, FileError> {
        Self::start(
            Paths { chain, key, authorities: Some(authorities) },
            Rules { suites, keys: None, peers: Some(names) },
        )
    }

    fn start(paths: Paths, rules: Rules) -> Result<Arc<Self>, FileError> {
        let contents = paths.read()?;
        let chain = paths.chain.clone();
        let certificates = Arc::new(Self(Mutex::new(Current::new(&contents, rules)?)));
        let followed = Arc::downgrade(&certificates);
        // A read can block on a network disk.
        threads::spawn("certificates", move || follow(&followed, &paths, contents))
            .map_err(|error| FileError::new(&chain, error))?;
        Ok(certificates)
    }

    pub(crate) fn current(&self) -> Current {
        self.0.lock().clone()
    }

    /// Returns warnings about a failed reload, and about the dates of the certificates in use.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let Current { loaded, reload_failure, .. } = self.current();
        let failure = reload_failure.map(|error| format!("this node keeps the old certificates: {error}"));
        failure.into_iter().chain(loaded.date_warnings()).collect()
    }

    /// Returns the Unix time at which the first certificate in use expires.
    pub(crate) fn expiry(&self) -> u64 {
        let end = self.current().loaded.dates.iter().map(|(_, validity)| validity.end).min().unwrap_or(UNIX_EPOCH);
        end.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
    }

    fn replace(&self, contents: &Contents) -> Result<(), FileError> {
        let old = self.current();
        let mut new = Current::new(contents, old.loaded.rules.clone())?;
        let keeps_all = new.loaded.authorities.include(&old.loaded.authorities);
        if keeps_all {
            // The removal of a CA always applies. A certificate that is not valid yet would not be read again.
            let is_lasting = |error: &rustls::Error| {
                !matches!(error, rustls::Error::InvalidCertificate(CertificateError::NotValidYet))
            };
            let rejection =
                if old.loaded.own_rejection().is_none() { new.loaded.own_rejection().filter(is_lasting) } else { None };
            let lost_name =
                if old.loaded.own_name_rejection().is_none() { new.loaded.own_name_rejection() } else { None };
            if let Some(why) = rejection.or(lost_name).and_then(explain) {
                return Err(contents.chain.error(why));
            }
            new.distrusted = old.distrusted.clone();
        }
        *self.0.lock() = new;
        if !keeps_all {
            old.distrusted.cancel();
        }
        Ok(())
    }
}

impl Certified for Certificates {
    fn config(&self) -> Arc<ClientConfig> {
        let loaded = self.current().loaded;
        let suites = &loaded.rules.suites;
        let names = loaded.rules.peers.clone().unwrap_or_default();
        Arc::new(client::for_peers(Arc::clone(&loaded.authorities), Arc::clone(&loaded.identity), suites, names))
    }

    fn explain(&self, error: &io::Error) -> Option<String> {
        peer_problem_in(error)
    }

    fn distrusted(&self) -> CancellationToken {
        self.current().distrusted
    }
}

fn explain(error: rustls::Error) -> Option<String> {
    problem_in(&io::Error::other(error))
}

/// A change applies when two reads in a row agree, because a renewal writes several files.
fn follow(certificates: &Weak<Certificates>, paths: &Paths, first: Contents) {
    let mut applied = Ok(first.clone());
    let mut previous = Ok(first);
    let mut logged = Vec::new();
    while let Some(certificates) = certificates.upgrade() {
        let contents = paths.read();
        if contents == previous && contents != applied {
            applied = contents.clone();
            match previous.and_then(|contents| certificates.replace(&contents)) {
                Ok(()) => tracing::info!("reloaded the certificates"),
                Err(error) => {
                    tracing::error!("keeps the old certificates: {error}");
                    certificates.0.lock().reload_failure = Some(error);
                }
            }
        }
        // The node keeps running, because its peers need its vote.
        let warnings = certificates.current().loaded.date_warnings();
        for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
            tracing::error!("{warning}");
        }
        previous = contents;
        logged = warnings;
        #[expect(clippy::disallowed_methods, reason = "the files are polled")]
        std::thread::sleep(CHECK_INTERVAL);
    }
}

impl Current {
    pub(crate) fn is_for_peers(&self) -> bool {
        self.loaded.rules.peers.is_some()
    }

    fn new(contents: &Contents, rules: Rules) -> Result<Self, FileError> {
        let (identity, leaf) = contents.chain.with_key(&contents.key)?;
        let suites = rules.suites.provider().cipher_suites;
        if !suites.iter().any(|suite| suite.usable_for_signature_algorithm(identity.key.algorithm())) {
            return Err(contents
                .key
                .error("no allowed cipher suite fits this kind of key. Add one to --cipher-suites"));
        }
        let authorities = contents.authorities.as_ref().map(Authorities::parse).transpose()?.unwrap_or_default();
        let name = |file: &PemFile, index: usize| format!("certificate {} in {}", index + 1, file.path.display());
        let chain = contents.chain.certificates()?.into_iter().enumerate();
        let mut dates: Vec<_> =
            chain.map(|(index, (_, parsed))| (name(&contents.chain, index), parsed.validity)).collect();
        if let Some(file) = &contents.authorities {
            dates.extend(authorities.dates().map(|(index, validity)| (name(file, index), validity)));
        }
        let loaded = Arc::new(Loaded {
            identity: Arc::new(identity),
            leaf,
            authorities: Arc::new(authorities),
            dates,
            rules,
            has_authorities: contents.authorities.is_some(),
        });
        // Open links hide a wrong renewal until the next dial.
        if let Some(why) = loaded.own_rejection().and_then(explain) {
            tracing::error!("peers with the same CAs reject {}: {why}", contents.chain.path.display());
        } else if let Some(why) = loaded.own_name_rejection().and_then(explain) {
            tracing::warn!("peers with the same allowed names reject {}: {why}", contents.chain.path.display());
        }
        let configs = ServerConfigs::new(loaded.clone(), loaded.clone(), &loaded.rules.suites);
        Ok(Self { configs, distrusted: CancellationToken::new(), loaded, reload_failure: None })
    }
}

#[derive(Debug)]
struct Loaded {
    identity: Arc<CertifiedKey>,
    leaf: Certificate,
    authorities: Arc<Authorities>,
    /// The names and dates of the chain and the CAs, in this order.
    dates: Vec<(String, Validity)>,
    rules: Rules,
    has_authorities: bool,
}

impl Loaded {
    /// Returns the error with which a peer with the same CAs would reject this node.
    fn own_rejection(&self) -> Option<rustls::Error> {
        let (_, intermediates) = self.identity.cert.split_first()?;
        self.rules.peers.as_ref()?;
        self.verify_chain(&self.leaf, intermediates, UnixTime::now()).err().map(Into::into)
    }

    /// Like [`Self::own_rejection`], for the allowed names. It need not be a fault, because a member can list only the others.
    fn own_name_rejection(&self) -> Option<rustls::Error> {
        self.rules.peers.as_ref()?.check(&self.leaf).err().map(Into::into)
    }

    fn verify_chain(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        self.authorities.verify(leaf, intermediates, KeyUsage::client_auth(), now)?;
        // kubeadm has one CA for clients and peers.
        if self.rules.peers.is_some() {
            self.authorities.verify(leaf, intermediates, KeyUsage::server_auth(), now)?;
        }
        Ok(())
    }

    fn date_warnings(&self) -> Vec<String> {
        let now = UNIX_EPOCH + Duration::from_secs(UnixTime::now().as_secs());
        let warnings =
            self.dates.iter().filter_map(|(name, validity)| Some(format!("{name} {}", validity.problem(now)?)));
        warnings.take(MAX_DATE_WARNINGS).collect()
    }
}

impl ResolvesServerCert for Loaded {
    /// Returns the certificate from the key file only for a host name that it alone has.
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let from_key = || {
            let name = ServerName::try_from(hello.server_name()?).ok()?.to_owned();
            let has_name = |leaf: &CertificateDer<'_>| {
                EndEntityCert::try_from(leaf).and_then(|leaf| leaf.verify_is_valid_for_subject_name(&name)).is_ok()
            };
            let own = self.rules.keys.as_ref()?.server(false)?.cert_resolver.resolve(hello)?;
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
        if let Some(keys) = self.rules.keys.as_ref()
            && tls::issuer_name(leaf).is_some()
        {
            return keys.verifier().verify_client_cert(leaf, intermediates, now);
        }
        let leaf = Certificate::parse(leaf)?;
        self.verify_chain(&leaf, intermediates, now)?;
        if let Some(names) = &self.rules.peers {
            names.check(&leaf)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn offer_client_auth(&self) -> bool {
        self.rules.keys.is_some() || self.has_authorities
    }

    /// With keys, a client can present a token instead, and a probe needs neither.
    fn client_auth_mandatory(&self) -> bool {
        self.rules.keys.is_none() && self.has_authorities
    }

    /// With a list, Go's clients would withhold a foreign certificate, and the log could not name the cause.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    signature_methods!();
}
