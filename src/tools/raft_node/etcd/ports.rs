//! Checks that each port gets the protection that the flags ask for, and binds the ports.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use netbelt_base::tcp;
use netbelt_cli::helpers::resolve;
use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_client::tls::ciphers::Suites;
use netbelt_client::tls::{self, Key, Keyring};
use netbelt_node::http::access::port::{Port, Purpose};
use netbelt_node::net::x509::{Certificates, Paths};
use netbelt_node::runtime::Site;

use super::members::Members;
use super::settings::{Settings, variable};
use super::tls::{NAME_FLAGS, allowed_names, suites};
use super::url::Url;
use crate::tools::key_options::{Security, server_name};

const FLAGS: [(&str, Purpose); 4] = [
    ("listen-peer-urls", Purpose::Peers),
    ("listen-client-urls", Purpose::Clients),
    ("listen-client-http-urls", Purpose::Clients),
    ("listen-metrics-urls", Purpose::Probes),
];
const SET_KEY: &str = "Set --peer-cert-file, or NETBELT_KEY_FILE to the same file from raft-node keygen on all members";

struct Listed {
    source: String,
    purpose: Purpose,
    url: Url,
}

enum PeerKey {
    None,
    File,
    Certificates(Arc<Certificates>),
    /// A node without peers locks its peer ports with a key that only its process has.
    Random,
}

pub(super) struct Plan {
    listed: Vec<Listed>,
    certificates: Option<Arc<Certificates>>,
    peer_key: PeerKey,
    security: Security,
    suites: Suites,
}

impl Plan {
    pub(super) fn read(settings: &Settings, members: &Members) -> Result<Self, Failure> {
        let suites = suites(settings)?;
        let mut listed = Vec::new();
        for (flag, purpose) in FLAGS {
            let urls = settings.list(flag, Url::parse)?;
            listed.extend(urls.into_iter().map(|url| Listed { source: settings.source(flag), purpose, url }));
        }
        let has_https = |purpose| listed.iter().any(|port| port.purpose == purpose && port.url.is_https);
        let key_files: Vec<_> =
            variable("NETBELT_KEY_FILE").unwrap_or_default().split(',').map(str::to_owned).collect();
        let security = Security::new(&key_files, settings.list("server-name", server_name)?);
        let has_key_file = security.keys.keyring()?.is_some();
        let peer_key = if let Some(certificates) = peer_certificates(settings, has_key_file, &suites)? {
            PeerKey::Certificates(certificates)
        } else if has_key_file {
            PeerKey::File
        } else if members.has_https || has_https(Purpose::Peers) {
            return Err(Failure::usage(format!("a peer URL has https, but this node has no key. {SET_KEY}")));
        } else if settings.given("trusted-ca-file").is_none() {
            PeerKey::None
        } else if members.others.is_empty() {
            PeerKey::Random
        } else {
            let why = format!("the plain peer port would give access to all data without a certificate. {SET_KEY}");
            return Err(settings.invalid("trusted-ca-file", why));
        };
        let demands_certificates = settings.switch("client-cert-auth")? || settings.given("trusted-ca-file").is_some();
        if demands_certificates && !has_https(Purpose::Clients) {
            let flag = if settings.switch("client-cert-auth")? { "client-cert-auth" } else { "trusted-ca-file" };
            return Err(settings.invalid(flag, "it would protect no client port. Write https in --listen-client-urls"));
        }
        let certificates = certificates(settings, has_https(Purpose::Clients) || has_https(Purpose::Probes), &suites)?;
        Ok(Self { listed, certificates, peer_key, security, suites })
    }

    /// Returns the ports, the first of which is for peers. Puts the chosen ports into the URLs.
    pub(super) async fn bind(&mut self, has_root_password: bool) -> Result<Vec<(SocketAddr, Port)>, Failure> {
        let mut ports = Vec::<(SocketAddr, Port)>::new();
        let mut exposed = Vec::new();
        let mut unencrypted = Vec::new();
        for Listed { source, purpose, url } in &mut self.listed {
            let addrs = candidates(url).await.map_err(|failure| failure.context(&*source))?;
            // An address can be listed with both schemes, and under several names.
            let known = ports.iter().position(|(addr, port)| port.purpose == *purpose && addrs.contains(addr));
            let index = known.unwrap_or(ports.len());
            if known.is_none() {
                if let Some((addr, port)) = ports.iter().find(|(addr, _)| overlap(*addr, addrs[0])) {
                    let (flag, _) = FLAGS.iter().find(|(_, of)| *of == port.purpose).expect("each port has a flag");
                    return Err(Failure::usage(format!("{source}: --{flag} already uses {addr}. Choose another port")));
                }
                let listener = tcp::bind(&format!("{url} ({source})"), &addrs).or_fail(Kind::Local)?;
                let addr = listener.local_addr().or_local(|| format!("cannot read the address of {url}"))?;
                ports.push((addr, Port { listener, purpose: *purpose, allows_plain: false, certificates: None }));
            }
            let (addr, port) = &mut ports[index];
            *url = url.with_port(addr.port());
            if url.is_https {
                port.certificates.clone_from(&self.certificates);
            } else if *purpose != Purpose::Peers || matches!(self.peer_key, PeerKey::None) {
                port.allows_plain = true;
                let needs_login = has_root_password && *purpose == Purpose::Clients;
                let list = if needs_login { &mut unencrypted } else { &mut exposed };
                list.extend((!addr.ip().is_loopback()).then(|| url.to_string()));
            }
        }
        if !exposed.is_empty() {
            tracing::warn!("other machines can use {} without encryption or authentication", exposed.join(", "));
        }
        if !unencrypted.is_empty() {
            tracing::warn!("passwords and data reach {} without encryption", unencrypted.join(", "));
        }
        Ok(ports)
    }

    pub(super) fn urls(&self, purpose: Purpose) -> impl Iterator<Item = &Url> {
        self.listed.iter().filter(move |port| port.purpose == purpose).map(|port| &port.url)
    }

    /// Gives the node the key or the certificates of its peer ports.
    pub(super) fn protect(&self, site: &mut Site) -> Result<(), Failure> {
        self.security.apply(site)?;
        if let PeerKey::Certificates(certificates) = &self.peer_key {
            site.keyring = Some(Arc::new(Keyring::of_certificates(certificates.clone())));
            site.certificates = Some(Arc::clone(certificates));
        } else if matches!(self.peer_key, PeerKey::Random) {
            tracing::info!("no peer can join, because clients need certificates and peers have none. {SET_KEY}");
            let node = tls::Node { id: site.id, hosts: ["localhost".to_owned()].into(), allows_plain: false };
            let keyring = Key::generate().and_then(|key| Keyring::new(vec![key], Some(node)));
            site.keyring = Some(Arc::new(keyring.or_fail(Kind::Local)?));
        }
        if let Some(keyring) = &site.keyring {
            keyring.narrow_tls12(&self.suites);
        }
        Ok(())
    }
}

/// Returns `None` if no flag asks for them.
fn peer_certificates(
    settings: &Settings,
    has_key_file: bool,
    suites: &Suites,
) -> Result<Option<Arc<Certificates>>, Failure> {
    const FILES: [&str; 3] = ["peer-cert-file", "peer-key-file", "peer-trusted-ca-file"];
    const DEMAND: &str = "peer-client-cert-auth";
    let demand = settings.switch(DEMAND)?.then_some(DEMAND);
    let names = allowed_names(settings)?;
    let Some(first) = FILES.into_iter().chain(NAME_FLAGS).find(|flag| settings.given(flag).is_some()).or(demand) else {
        return Ok(None);
    };
    if has_key_file {
        return Err(settings.invalid(first, "peers use either certificates or NETBELT_KEY_FILE. Remove one of them"));
    }
    let missing =
        |flag| settings.invalid(first, format!("peers need a certificate, its key and their CA. Set --{flag}"));
    let [chain, key, authorities] = FILES.map(|flag| settings.given(flag).ok_or_else(|| missing(flag)));
    Certificates::open_for_peers([chain?, key?, authorities?].map(Into::into), suites.clone(), names)
        .map(Some)
        .or_fail(Kind::Local)
}

/// As in etcd, CAs alone make client certificates mandatory.
fn certificates(settings: &Settings, has_https: bool, suites: &Suites) -> Result<Option<Arc<Certificates>>, Failure> {
    let [chain, key, authorities] = ["cert-file", "key-file", "trusted-ca-file"].map(|flag| settings.given(flag));
    if settings.switch("client-cert-auth")? && authorities.is_none() {
        return Err(settings.invalid("client-cert-auth", "it needs the CAs of the clients. Set --trusted-ca-file"));
    }
    if !has_https {
        let unused = ["cert-file", "key-file"].into_iter().find(|flag| settings.given(flag).is_some());
        let why = "it would protect no port. Write https in --listen-client-urls";
        return unused.map_or(Ok(None), |flag| Err(settings.invalid(flag, why)));
    }
    let (chain, key) = chain.zip(key).ok_or_else(|| Failure::usage("an https URL needs --cert-file and --key-file"))?;
    let paths = Paths { chain: chain.into(), key: key.into(), authorities: authorities.map(Into::into) };
    Certificates::open(paths, None, suites.clone()).map(Some).or_fail(Kind::Local)
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    one == other || (one.port() == other.port() && (one.ip().is_unspecified() || other.ip().is_unspecified()))
}

/// Returns the addresses to try. As in Go, a name prefers IPv4, and 0.0.0.0 includes IPv6.
async fn candidates(url: &Url) -> Result<Vec<SocketAddr>, Failure> {
    let mut addrs = resolve(&url.addr).await?;
    addrs.sort_by_key(SocketAddr::is_ipv6);
    if url.is_wildcard() {
        addrs.insert(0, (Ipv6Addr::UNSPECIFIED, addrs[0].port()).into());
    }
    Ok(addrs)
}
