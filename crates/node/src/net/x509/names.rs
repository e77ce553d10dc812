//! The names that a peer's certificate must have, with etcd's rules.
//!
//! webpki reads no common name, and its rules for host names differ from Go's: it takes neither `*.etcd` in a certificate, nor a wildcard
//! as the wanted name.

use std::net::IpAddr;

use rustls::CertificateError;

use super::certificate::Certificate;

#[derive(Clone, Debug, Default)]
pub enum AllowedNames {
    #[default]
    Any,
    /// The subject's common name must equal one of these.
    Common(Vec<String>),
    /// An alternative name must cover one of these host names or IP addresses.
    Hosts(Vec<String>),
}

impl AllowedNames {
    pub(super) fn check(&self, leaf: &Certificate) -> Result<(), CertificateError> {
        let is_allowed = match self {
            Self::Any => true,
            Self::Common(names) => leaf.common_name().is_some_and(|name| names.contains(&name)),
            Self::Hosts(hosts) => hosts.iter().any(|host| has_host(leaf, host)),
        };
        if is_allowed { Ok(()) } else { Err(CertificateError::ApplicationVerificationFailure) }
    }
}

fn has_host(leaf: &Certificate, host: &str) -> bool {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    match bare.parse::<IpAddr>() {
        Ok(wanted) => leaf.addresses().any(|address| address.to_canonical() == wanted.to_canonical()),
        Err(_) => leaf.host_names().any(|name| covers(name, host)),
    }
}

/// A `*` as the first label of `name` stands for one label of `host`.
pub(super) fn covers(name: &str, host: &str) -> bool {
    let host = host.trim_suffix('.');
    match name.strip_prefix("*.").zip(host.split_once('.')) {
        Some((domain, (label, rest))) => !label.is_empty() && domain.eq_ignore_ascii_case(rest),
        None => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_covers_exactly_one_label() {
        for (name, host) in [("a.etcd", "A.etcd."), ("*.etcd", "a.etcd"), ("*.b.etcd", "*.b.etcd"), ("a", "a")] {
            assert!(covers(name, host), "{name} {host}");
        }
        for (name, host) in [
            ("*.etcd", "etcd"),
            ("*.etcd", ".etcd"),
            ("*.etcd", "a.b.etcd"),
            ("a.etcd", "*.etcd"),
            ("a*.b", "ab.b"),
            ("*", "a"),
        ] {
            assert!(!covers(name, host), "{name} {host}");
        }
    }
}
