//! Checks that one of the trusted keys has signed the certificate of the other side. Dates and host names are not checked.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage};

use super::key::Key;
use super::names::{issuer_name, node_name};
use netbelt_protocols::node_id::NodeId;

/// A certificate that none of the trusted keys has signed. Its names are not authenticated.
#[derive(Clone, Debug, thiserror::Error)]
#[error("none of the trusted keys has signed the certificate")]
pub(crate) struct ForeignCertificate {
    pub(crate) node: Option<NodeId>,
    /// The key that the certificate names as its issuer. `None` if the certificate does not come from netbelt.
    pub(crate) key: Option<String>,
}

impl ForeignCertificate {
    /// Returns the certificate that caused the failure of a handshake, if that was the cause.
    pub(crate) fn in_error(error: &std::io::Error) -> Option<&Self> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) => cause.downcast_ref(),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Verifier {
    anchors: Vec<TrustAnchor<'static>>,
    subjects: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(keys: &[Key], algorithms: WebPkiSupportedAlgorithms) -> Self {
        let anchors: Vec<_> = keys.iter().map(|key| key.anchor.clone()).collect();
        let subjects = anchors.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect();
        Self { anchors, subjects, algorithms }
    }

    fn verify(&self, leaf: &CertificateDer<'_>, usage: KeyUsage) -> Result<(), Error> {
        let verify_at = |time| {
            let leaf = EndEntityCert::try_from(leaf)?;
            leaf.verify_for_usage(self.algorithms.all, &self.anchors, &[], time, usage, None, None).map(drop)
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
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(rustls::PeerIncompatible::Tls12NotOffered.into())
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
        Some(&self.subjects)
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

    /// Only peers present a certificate. Clients present a token after the handshake.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    signature_methods!();
}
