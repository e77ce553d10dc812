//! Verifies a chain against trusted CAs, and explains a failure.

use std::error::Error;
use std::io;
use std::sync::{Arc, LazyLock};

use netbelt_base::escape::escaped;
use netbelt_client::tls::ciphers::provider;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{AlertDescription, CertificateError, OtherError};
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::{Certificate, OnOriginal};
use super::files::{FileError, PemFile};
use super::names::covers;
use super::validity::Validity;

pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| provider().signature_verification_algorithms);

#[derive(Debug, Default)]
pub(super) struct Authorities(Vec<(TrustAnchor<'static>, Certificate)>);

impl Authorities {
    pub(super) fn parse(file: &PemFile) -> Result<Self, FileError> {
        let with_anchor = |(der, parsed)| match webpki::anchor_from_trusted_cert(&der) {
            Ok(anchor) => Ok((anchor.to_owned(), parsed)),
            Err(error) => Err(file.error(format!("a certificate is invalid: {error}"))),
        };
        file.certificates()?.into_iter().map(with_anchor).collect::<Result<_, _>>().map(Self)
    }

    /// Returns true if each CA of `other` is here too, perhaps with other dates.
    pub(super) fn include(&self, other: &Self) -> bool {
        other.0.iter().all(|(wanted, _)| self.0.iter().any(|(anchor, _)| anchor == wanted))
    }

    /// Returns the positions and dates of the CAs, except those that the file also has with a later end.
    pub(super) fn dates(&self) -> impl Iterator<Item = (usize, Validity)> {
        self.0.iter().enumerate().filter_map(|(index, (anchor, ca))| {
            let is_renewed = self.0.iter().any(|(same, other)| same == anchor && other.validity.end > ca.validity.end);
            (!is_renewed).then_some((index, ca.validity))
        })
    }

    pub(super) fn contain(&self, leaf: &Certificate) -> bool {
        self.0.iter().any(|(_, trusted)| trusted.is_same(leaf))
    }

    /// Unlike webpki alone, this checks the dates of the CA, and whether it may issue certificates.
    pub(super) fn verify(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let algorithms: Vec<_> = ALGORITHMS.all.iter().map(|&algorithm| OnOriginal { leaf, algorithm }).collect();
        let algorithms: Vec<_> = algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let copy = EndEntityCert::try_from(&leaf.as_leaf).map_err(convert)?;
        let verify = |is_current: bool| {
            let issuers = self.0.iter().filter(|(_, ca)| ca.may_issue || ca.is_same(leaf));
            let issuers = issuers.filter(|(_, ca)| ca.check_dates(now).is_ok() == is_current);
            let anchors: Vec<_> = issuers.map(|(anchor, _)| anchor.clone()).collect();
            copy.verify_for_usage(&algorithms, &anchors, intermediates, now, usage, None, None).map(drop)
        };
        verify(true).map_err(|error| if verify(false).is_ok() { CertificateError::Expired } else { convert(error) })
    }
}

/// The variant selects the alert that the other side receives.
fn convert(error: webpki::Error) -> CertificateError {
    use webpki::Error;
    match error {
        Error::CertExpired { .. } | Error::InvalidCertValidity => CertificateError::Expired,
        Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        Error::UnknownIssuer
        | Error::InvalidSignatureForPublicKey
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => CertificateError::UnknownIssuer,
        Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Error::UnsupportedSignatureAlgorithmContext(_) => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

/// Returns the cause and the remedy if a handshake has failed because of the other side's certificate.
pub(crate) fn problem_in(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref()?;
    let rustls::Error::InvalidCertificate(problem) = error else {
        let why = "it has sent no certificate. It needs one from a trusted CA";
        return matches!(error, rustls::Error::NoCertificatesPresented).then(|| why.to_owned());
    };
    let text = match problem {
        CertificateError::Expired => "or its CA has expired. Renew it",
        CertificateError::NotValidYet => "is not valid yet. Check the clocks",
        CertificateError::UnknownIssuer => {
            "does not come from a trusted CA. Check the file of the CAs, and that the intermediates follow the certificate"
        }
        CertificateError::InvalidPurpose => {
            "has the wrong extended key usage. A client needs clientAuth, a server serverAuth, and a peer both"
        }
        CertificateError::BadSignature => {
            "has a wrong or unsupported signature. Sign it with SHA-256, by RSA from 2048 bits, P-256 or P-384"
        }
        CertificateError::NotValidForNameContext { expected, presented } => &wrong_host(&expected.to_str(), presented),
        CertificateError::ApplicationVerificationFailure => {
            "has no allowed name. Check --peer-cert-allowed-cn or --peer-cert-allowed-hostname"
        }
        CertificateError::Other(other) => &format!("is invalid: {other}"),
        other => &format!("is invalid: {other}"),
    };
    Some(format!("its certificate {text}"))
}

/// Like [`problem_in`], for a handshake between peers. In TLS 1.2, a rejection of this side is part of the handshake.
pub(crate) fn peer_problem_in(error: &io::Error) -> Option<String> {
    match tls_error_in(error)? {
        rustls::Error::PeerIncompatible(_)
        | rustls::Error::AlertReceived(AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure) => Some(
            "it shares no TLS version or cipher with this node. Compare --tls-min-version, --tls-max-version and --cipher-suites"
                .to_owned(),
        ),
        _ => problem_in(error).or_else(|| rejection_in(error)),
    }
}

/// Unlike Go, webpki ignores a wildcard that only one label follows.
fn wrong_host(host: &str, presented: &[String]) -> String {
    let is_ignored = |name: &&str| name.strip_prefix("*.").is_some_and(|domain| !domain.contains('.'));
    let (ignored, usable): (Vec<_>, Vec<_>) = presented.iter().map(|name| bare_name(name)).partition(is_ignored);
    let cause = ignored.into_iter().find(|name| covers(name, host));
    let cause = cause.map(|name| format!(", because the wildcard in {} needs two labels after it", escaped(name)));
    let others = format!(", or connect to one of its alternative names: [{}]", escaped(&usable.join(", ")));
    let others = if usable.is_empty() { "" } else { &others };
    format!("is not valid for {host}{}. Issue one for that host{others}", cause.unwrap_or_default())
}

/// webpki writes `DnsName("a")` and `IpAddress(::1)`.
fn bare_name(name: &str) -> &str {
    name.split_once('(').map_or(name, |(_, inner)| inner.trim_matches([')', '"']))
}

fn tls_error_in<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // The source of an `io::Error` skips the error that it wraps.
    let inner = |&error: &&'a (dyn Error + 'static)| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => error.source(),
    };
    std::iter::successors(Some(error), inner).find_map(|cause| cause.downcast_ref())
}

/// Returns true if bytes from the other side of a TLS connection have caused `error`.
pub fn is_tls_error(error: &io::Error) -> bool {
    tls_error_in(error).is_some()
}

/// Returns the cause if the other side has rejected this side's certificate. In TLS 1.3, a client learns that only after its handshake.
pub(crate) fn rejection_in(error: &(dyn Error + 'static)) -> Option<String> {
    let rustls::Error::AlertReceived(alert) = tls_error_in(error)? else { return None };
    let why = match *alert {
        AlertDescription::UnknownCA => "does not come from a trusted CA",
        AlertDescription::CertificateExpired => "has expired or is not valid yet",
        AlertDescription::UnsupportedCertificate => "has the wrong extended key usage",
        AlertDescription::AccessDenied => "has no name that it allows",
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "lacks the dialled host, or is invalid"
        }
        _ => return None,
    };
    Some(format!("it rejects this node's certificate, which {why}"))
}

/// Implements the methods that the verifiers of servers and of clients have in common.
macro_rules! signature_methods {
    () => {
        signature_methods!(verify_tls12_signature);
        signature_methods!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            super::trust::ALGORITHMS.supported_schemes()
        }
    };
    ($verify:ident) => {
        fn $verify(
            &self,
            message: &[u8],
            leaf: &CertificateDer<'_>,
            signature: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            rustls::crypto::$verify(message, &Certificate::parse(leaf)?.as_leaf, signature, &super::trust::ALGORITHMS)
        }
    };
}
pub(super) use signature_methods;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_before_one_label_is_not_offered_as_a_valid_name() {
        let names = ["*.etcd", "*.etcd.svc"].map(|name| format!("DnsName({name:?})"));
        assert_eq!(
            wrong_host("etcd-1.etcd", &names[..1]),
            "is not valid for etcd-1.etcd, because the wildcard in *.etcd needs two labels after it. Issue one for that host"
        );
        assert_eq!(
            wrong_host("other", &names),
            "is not valid for other. Issue one for that host, or connect to one of its alternative names: [*.etcd.svc]"
        );
    }
}
