//! The URLs in etcd's flags.

use std::fmt;
use std::net::SocketAddr;

use netbelt_cli::args;
use netbelt_node::net::peer_addrs::without_ipv4_brackets;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Url {
    pub(super) is_https: bool,
    /// `HOST:PORT`
    pub(super) addr: String,
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let is_https = scheme.eq_ignore_ascii_case("https");
        let addr = args::address(&without_ipv4_brackets(rest)).ok().filter(|addr| !addr.contains(['/', '@', '#', '?']));
        match addr {
            Some(addr) if is_https || scheme.eq_ignore_ascii_case("http") => Ok(Self { is_https, addr }),
            _ => Err(format!("{text:?} must have the form http://HOST:PORT or https://HOST:PORT")),
        }
    }

    pub(super) fn is_wildcard(&self) -> bool {
        self.addr.parse().is_ok_and(|addr: SocketAddr| addr.ip().is_unspecified())
    }

    pub(super) fn with_port(&self, port: u16) -> Self {
        let (host, _) = self.addr.rsplit_once(':').expect("an address has a port");
        Self { is_https: self.is_https, addr: format!("{host}:{port}") }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.is_https { "https" } else { "http" }, self.addr)
    }
}
