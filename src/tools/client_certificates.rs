//! The options with which a client reaches nodes that have an operator's certificates.

use std::path::PathBuf;
use std::sync::Arc;

use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_client::tls::Keyring;
use netbelt_node::net::x509;

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct ClientCertificates {
    /// Use TLS instead of a key file, and verify the nodes with these CA certificates
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    cacert: Option<PathBuf>,
    /// Client certificate for nodes that demand one
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    cert: Option<PathBuf>,
    /// Private key of --cert
    #[arg(long = "key", value_name = "FILE", hide_short_help = true)]
    cert_key: Option<PathBuf>,
}

impl ClientCertificates {
    /// The ids of the options.
    pub(super) const IDS: [&str; 3] = ["cacert", "cert", "cert_key"];

    /// clap cannot check the combination, because global options may stand on both sides of a subcommand.
    pub(super) fn keyring(&self) -> Result<Option<Arc<Keyring>>, Failure> {
        let identity = self.cert.clone().zip(self.cert_key.clone());
        match &self.cacert {
            _ if self.cert.is_some() != self.cert_key.is_some() => {
                Err(Failure::usage("--cert needs its private key in --key. A key from keygen belongs in --key-file"))
            }
            Some(authority) => Ok(Some(Arc::new(x509::keyring(authority, identity.as_ref()).or_fail(Kind::Local)?))),
            None if identity.is_some() => Err(Failure::usage("--cert needs the CA of the nodes. Add --cacert")),
            None => Ok(None),
        }
    }
}
