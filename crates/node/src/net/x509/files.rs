//! Reads certificates and private keys in PEM.

use std::fmt::Display;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use netbelt_base::text;
use netbelt_client::tls::ciphers::provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;

/// A system's bundle of public CAs has about 200 KiB.
const MAX_FILE_BYTES: usize = 4 << 20;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {}: {why}", path.display())]
pub struct FileError {
    path: PathBuf,
    why: String,
}

impl FileError {
    pub(super) fn new(path: &Path, why: impl Display) -> Self {
        Self { path: path.to_owned(), why: why.to_string() }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct PemFile {
    pub(super) path: PathBuf,
    text: Vec<u8>,
}

impl PemFile {
    pub(super) fn read(path: &Path) -> Result<Self, FileError> {
        let text = text::read_file(path, MAX_FILE_BYTES).map_err(|error| match error.kind() {
            ErrorKind::InvalidData => FileError::new(path, format!("it is not in PEM: {error}")),
            _ => FileError::new(path, error),
        })?;
        Ok(Self { path: path.to_owned(), text })
    }

    pub(super) fn error(&self, why: impl Display) -> FileError {
        FileError::new(&self.path, why)
    }

    /// The result is not empty.
    pub(super) fn certificates(&self) -> Result<Vec<(CertificateDer<'static>, Certificate)>, FileError> {
        let parse = |der: CertificateDer<'static>| Certificate::parse(&der).ok().map(|parsed| (der, parsed));
        let all: Option<Vec<_>> = CertificateDer::pem_slice_iter(&self.text).map(|der| parse(der.ok()?)).collect();
        all.filter(|all| !all.is_empty()).ok_or_else(|| self.error("it is not a certificate in PEM"))
    }

    /// Returns the chain in this file with its private `key`, and its leaf.
    pub(super) fn with_key(&self, key: &Self) -> Result<(CertifiedKey, Certificate), FileError> {
        let (chain, mut parsed): (Vec<_>, Vec<_>) = self.certificates()?.into_iter().unzip();
        let der = PrivateKeyDer::from_pem_slice(&key.text);
        let der = der.map_err(|_| key.error("it is not an unencrypted private key in PEM"))?;
        let signer = provider().key_provider.load_private_key(der).map_err(|_| {
            key.error("its kind of key is not supported. Use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519")
        })?;
        let leaf = parsed.swap_remove(0);
        match CertifiedKey::new(vec![leaf.as_leaf.clone()], signer.clone()).keys_match() {
            Ok(()) => Ok((CertifiedKey::new(chain, signer), leaf)),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err(key.error(format!("it is not the key of the first certificate in {}", self.path.display())))
            }
            Err(error) => Err(self.error(error)),
        }
    }
}
