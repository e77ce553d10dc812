//! Checks that one of the trusted keys has signed the certificate of the other side. Dates and host names are not checked.

use std::sync::Arc;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_wire::node_id::NodeId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage};

use super::names::{issuer_name, node_name};
use super::trusted::Trusted;

/// A certificate that none of the trusted keys has signed. Its names are not authenticated.
#[derive(Clone, Debug, thiserror::Error)]
#[error("none of the trusted keys has signed the certificate")]
pub struct ForeignCertificate {
    pub node: Option<NodeId>,
    /// The key that the certificate names as its issuer. `None` if the certificate does not come from netbelt.
    pub key: Option<String>,
}

impl ForeignCertificate {
    /// Returns the certificate that caused the failure of a handshake, if that was the cause.
    pub fn in_error(error: &std::io::Error) -> Option<&Self> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) => cause.downcast_ref(),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Arc<Trusted>,
    first_subjects: Vec<DistinguishedName>,
    /// The subjects since the latest change of the keys. rustls borrows them without a lock, so each list of about 100 bytes is leaked.
    later_subjects: Mutex<Option<&'static [DistinguishedName]>>,
    algorithms: WebPkiSupportedAlgorithms,
}

fn subjects_of(trusted: &Trusted) -> Vec<DistinguishedName> {
    trusted.keys().iter().map(|trusted| DistinguishedName::in_sequence(&trusted.key.anchor.subject)).collect()
}

impl Verifier {
    pub(super) fn new(trusted: Arc<Trusted>, algorithms: WebPkiSupportedAlgorithms) -> Self {
        Self { first_subjects: subjects_of(&trusted), later_subjects: Mutex::default(), trusted, algorithms }
    }

    /// Names the current keys in further handshakes.
    pub(super) fn update_subjects(&self) {
        let subjects = subjects_of(&self.trusted);
        if !subjects.iter().map(AsRef::as_ref).eq(self.subjects().iter().map(AsRef::<[u8]>::as_ref)) {
            *self.later_subjects.lock() = Some(subjects.leak());
        }
    }

    fn subjects(&self) -> &[DistinguishedName] {
        self.later_subjects.lock().unwrap_or(&self.first_subjects)
    }

    fn verify(&self, leaf: &CertificateDer<'_>, usage: KeyUsage) -> Result<(), Error> {
        let anchors: Vec<_> = self.trusted.keys().iter().map(|trusted| trusted.key.anchor.clone()).collect();
        let verify_at = |time| {
            let leaf = EndEntityCert::try_from(leaf)?;
            leaf.verify_for_usage(self.algorithms.all, &anchors, &[], time, usage, None, None).map(drop)
        };
        // webpki always checks the dates, so pass the start of the certificate's validity instead of the current time.
        let verified = match verify_at(UnixTime::since_unix_epoch(Duration::ZERO)) {
            Err(webpki::Error::CertNotValidYet { not_before, .. }) => verify_at(not_before),
            verified => verified,
        };
        verified.map_err(|_| {
            let foreign = ForeignCertificate { node: node_name(leaf), key: issuer_name(leaf) };
            CertificateError::Other(OtherError(Arc::new(foreign))).into()
        })
    }
}

/// Implements the methods that the verifiers of servers and of clients have in common.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, leaf, signature, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, leaf, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, KeyUsage::server_auth()).map(|()| ServerCertVerified::assertion())
    }

    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        Some(self.subjects())
    }

    signature_methods!();
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, KeyUsage::client_auth()).map(|()| ClientCertVerified::assertion())
    }

    /// Most clients present a token after the handshake instead.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.subjects()
    }

    signature_methods!();
}
