//! The options for an operator's own certificates.

use std::path::PathBuf;

use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_client::tls::ciphers::Suites;
use netbelt_node::net::x509::{Certificates, Paths};
use netbelt_node::runtime::Site;

#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct CertificateFiles {
    /// Certificate for clients other than netbelt's, followed by its intermediates. The certificate, key and CAs are reloaded on change
    #[arg(long, env = "NETBELT_CERT_FILE", value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Private key of --cert-file; etcd calls it --key-file
    #[arg(long, env = "NETBELT_CERT_KEY_FILE", value_name = "FILE", requires = "cert_file")]
    cert_key_file: Option<PathBuf>,
    /// CAs whose certificates admit a client. With users, the common name is its user; otherwise it may do everything
    #[arg(long, env = "NETBELT_TRUSTED_CA_FILE", value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
}

impl CertificateFiles {
    pub(super) fn check(&self, has_key_file: bool) -> Result<(), Failure> {
        let variables = ["ETCD_CERT_FILE", "ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CRL_FILE"];
        for name in variables.into_iter().filter(|name| std::env::var_os(name).is_some()) {
            tracing::warn!("{name} has no effect on raft-node. See --cert-file and --trusted-ca-file");
        }
        match (&self.cert_file, &self.cert_key_file) {
            (Some(_), None) => Err(Failure::usage(
                "--cert-file needs its private key in --cert-key-file. Unlike in etcd, --key-file takes the cluster's key from \
                 raft-node keygen",
            )),
            (Some(_), Some(_)) if !has_key_file => Err(Failure::usage(
                "--cert-file protects only clients, and peers use the same port. Add --key-file with a key from raft-node keygen",
            )),
            _ => Ok(()),
        }
    }

    /// `site` must have its keyring.
    pub(super) fn apply(&self, site: &mut Site) -> Result<(), Failure> {
        if let (Some(chain), Some(key), Some(keys)) = (&self.cert_file, &self.cert_key_file, &site.keyring) {
            let paths = Paths { chain: chain.clone(), key: key.clone(), authorities: self.trusted_ca_file.clone() };
            site.certificates = Some(Certificates::open(paths, Some(keys), Suites::default()).or_fail(Kind::Local)?);
        }
        Ok(())
    }
}
