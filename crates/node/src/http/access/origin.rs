//! Rejects cross-origin browser requests.
//!
//! Any web page can make a browser send requests to a node that only the browser's computer can reach. The browser marks such requests with
//! `Origin` or `Sec-Fetch-Site`. Pages cannot change these headers, and curl and HTTP libraries do not send them. A page on another port of
//! the same host (`same-site`) is also rejected, because that port may serve untrusted content.
//!
//! A page can also point its own domain at 127.0.0.1 and then read responses as the same origin (DNS rebinding). On loopback, a node
//! therefore accepts only IP addresses and its own names in `Host`. On other interfaces, which a container's published port
//! reaches, it checks the name for a browser without TLS. Programs and probes may use any name there.
//!
//! Peer connections skip these checks. [`crate::peering::upgrade`] handles them.

use std::net::{Ipv4Addr, Ipv6Addr};

use hyper::header::{ACCEPT, ACCEPT_ENCODING, ACCEPT_LANGUAGE, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, TE};
use hyper::{Request, StatusCode, Version};

use crate::http::grpc::status::is_grpc;
use crate::http::monitoring::probe;
use crate::peering::upgrade::{self, PeerProtocol};
use crate::reply::Refusal;

const SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Rejects a request if it is cross-origin or names an unknown host. `addr` and `names` are this node's address and host names. A peer's
/// request to upgrade the connection to `protocol` is always accepted.
pub(crate) fn check<B>(
    request: &Request<B>,
    on_loopback: bool,
    addr: &str,
    names: &[String],
    protocol: PeerProtocol,
) -> Result<(), Refusal> {
    if is_plain(request, addr) || upgrade::is_from_peer(request, protocol) {
        return Ok(());
    }
    check_client(request, on_loopback || may_be_rebound(request), names)
}

/// Returns true for a browser without TLS. A page cannot remove `Accept-Language`. `Sec-Fetch-Mode` is sent only with TLS, whose
/// certificate binds the name, and by Node.js.
fn may_be_rebound<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    headers.contains_key(ACCEPT_LANGUAGE)
        && !headers.contains_key(SEC_FETCH_MODE)
        && !offers_newer_codec(headers)
        && !is_from_qt(headers)
        && !probe::is_check(request.uri().path())
}

/// Deno and most builds of Qt 6 offer Brotli or Zstandard. Browsers do so only with TLS, and a page cannot set this header.
fn offers_newer_codec(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split([',', ';'])).any(|codec| matches!(codec.trim(), "br" | "zstd"))
}

/// Qt ends its languages with `*`, and sends no `Accept`. A page can set the languages only in requests to which the browser adds `Accept`.
fn is_from_qt(headers: &HeaderMap) -> bool {
    let takes_any_language = headers.get(ACCEPT_LANGUAGE).is_some_and(|list| list.as_bytes().ends_with(b",*"));
    takes_any_language && !headers.contains_key(ACCEPT)
}

/// Like [`check`], but for a server that has no peers.
pub(crate) fn check_client<B>(request: &Request<B>, checks_name: bool, names: &[String]) -> Result<(), Refusal> {
    let headers = request.headers();
    // Browsers mark their requests, or cannot send gRPC at all. Its clients name anything as the host, such as a list of endpoints.
    let is_marked = headers.keys().any(|name| *name == ORIGIN || *name == SEC_FETCH_SITE);
    if request.version() == Version::HTTP_2 && headers.keys().any(|name| *name == TE) && is_grpc(headers) && !is_marked
    {
        return Ok(());
    }
    let host = host_of(request)?;
    let site = headers.get_all(SEC_FETCH_SITE).iter().find(|site| *site != "same-origin" && *site != "none");
    if let Some(site) = site {
        return Err(cross_origin_error(&format!("Sec-Fetch-Site: {}", excerpt(site.as_bytes()))));
    }
    let is_other = |origin: &&HeaderValue| !host.is_some_and(|host| is_origin_of(origin.as_bytes(), host));
    if let Some(origin) = headers.get_all(ORIGIN).iter().find(is_other) {
        return Err(cross_origin_error(&format!("Origin: {}", excerpt(origin.as_bytes()))));
    }
    check_host_name(host, checks_name, names)
}

/// Rejects a request if its host name is unknown. Unlike [`check`], allows cross-origin requests.
pub(crate) fn check_host<B>(
    request: &Request<B>,
    on_loopback: bool,
    addr: &str,
    names: &[String],
    protocol: PeerProtocol,
) -> Result<(), Refusal> {
    if is_plain(request, addr) || upgrade::is_from_peer(request, protocol) {
        return Ok(());
    }
    check_host_name(host_of(request)?, on_loopback, names)
}

fn check_host_name(host: Option<Authority<'_>>, checks_name: bool, names: &[String]) -> Result<(), Refusal> {
    let Some(Authority { host, .. }) = host else { return Ok(()) };
    if checks_name && !is_address(host) && !is_own_name(host, names) {
        let names: String = names.iter().filter(|name| *name != "localhost").map(|name| format!(", {name}")).collect();
        let message = format!(
            "{} is not a name of this node, which answers to its IP address, localhost{names}. Use one of these, or start the \
             node with that name in --server-name",
            excerpt(host.as_bytes())
        );
        return Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, &message));
    }
    Ok(())
}

/// Returns true if the request has no browser headers and its `Host` equals `addr`. This fast path covers nearly all requests.
fn is_plain<B>(request: &Request<B>, addr: &str) -> bool {
    let mut hosts = 0;
    let is_plain = request.headers().iter().all(|(name, value)| match name {
        &HOST => {
            hosts += 1;
            value == addr
        }
        &ORIGIN => false,
        name => *name != SEC_FETCH_SITE,
    });
    is_plain && hosts == 1 && request.uri().authority().is_none()
}

fn cross_origin_error(why: &str) -> Refusal {
    let message = format!(
        "rejected, because a web page of another host or port sent this request ({why}). Use curl, or a server of your own"
    );
    Refusal::new(StatusCode::FORBIDDEN, &message)
}

/// The host and the optional port to which a request is addressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Authority<'a> {
    host: &'a str,
    port: Option<u16>,
}

impl<'a> Authority<'a> {
    /// Parses `HOST`, `HOST:PORT`, `[IPv6]` or `[IPv6]:PORT` (RFC 3986 §3.2, without user information).
    fn parse(text: &'a str) -> Option<Self> {
        let end = match text.strip_prefix('[') {
            Some(inside) => 1 + inside.find(']')? + 1,
            None => text.find(':').unwrap_or(text.len()),
        };
        let (host, rest) = text.split_at(end);
        let inside = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let is_host = match inside {
            Some(inside) => inside.split('%').next()?.parse::<Ipv6Addr>().is_ok(), // ignore the zone after `%`
            None => host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)),
        };
        let port = match rest.strip_prefix(':') {
            None => None,
            Some(port) if port.bytes().all(|byte| byte.is_ascii_digit()) => Some(port.parse().ok()?),
            Some(_) => return None,
        };
        (!host.is_empty() && is_host).then_some(Self { host, port })
    }
}

/// Returns the target host of a request (RFC 9112 §3.2). Only HTTP/1.0 requests may omit the host.
fn host_of<B>(request: &Request<B>) -> Result<Option<Authority<'_>>, Refusal> {
    let refuse = |message: &str| Err(Refusal::bad_request(message));
    let mut hosts = request.headers().get_all(HOST).iter();
    let named = match (hosts.next(), hosts.next()) {
        (None, _) if request.version() == Version::HTTP_10 => return Ok(None),
        (None, _) if request.version() == Version::HTTP_2 => None,
        (None, _) => return refuse("the header Host is missing"),
        (Some(_), Some(_)) => return refuse("the header Host is there twice"),
        (Some(host), None) => host.to_str().ok(),
    };
    // An absolute URI, as sent to proxies, overrides the `Host` header.
    let named = request.uri().authority().map(hyper::http::uri::Authority::as_str).or(named);
    match named.and_then(Authority::parse) {
        Some(host) => Ok(Some(host)),
        None => refuse("the header Host must be HOST or HOST:PORT"),
    }
}

/// The origin of a web page, such as `http://127.0.0.1:7001`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin<'a> {
    /// Stands for the scheme.
    default_port: u16,
    authority: Authority<'a>,
}

impl<'a> Origin<'a> {
    /// Returns `None` for the origin `null`, and for schemes other than HTTP and HTTPS.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (scheme, authority) = str::from_utf8(bytes).ok()?.split_once("://")?;
        let default_port = match scheme {
            "http" => 80,
            "https" => 443,
            _ => return None,
        };
        Some(Self { default_port, authority: Authority::parse(authority)? })
    }

    fn is_at(self, host: Authority<'_>) -> bool {
        let port = |of: Authority<'_>| of.port.unwrap_or(self.default_port);
        self.authority.host.eq_ignore_ascii_case(host.host) && port(self.authority) == port(host)
    }
}

/// Browsers omit the default port of the scheme.
impl PartialEq for Origin<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.default_port == other.default_port && self.is_at(other.authority)
    }
}

/// Returns true if `origin` has the same host name and port as `host`.
fn is_origin_of(origin: &[u8], host: Authority<'_>) -> bool {
    Origin::parse(origin).is_some_and(|origin| origin.is_at(host))
}

fn is_address(host: &str) -> bool {
    host.starts_with('[') || host.parse::<Ipv4Addr>().is_ok()
}

fn is_own_name(host: &str, names: &[String]) -> bool {
    let host = host.trim_suffix('.');
    host.eq_ignore_ascii_case("localhost") || names.iter().any(|name| host.eq_ignore_ascii_case(name))
}

/// Quotes the first 80 characters of untrusted input for an error message.
fn excerpt(bytes: &[u8]) -> String {
    format!("{:?}", String::from_utf8_lossy(bytes).chars().take(80).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_browser_without_tls_needs_a_known_name_off_loopback() {
        let is_served = |path, host, headers: &[&str]| {
            let request = headers.iter().fold(Request::get(path).header(HOST, host), |it, name| it.header(*name, "x"));
            let request = request.body(()).unwrap();
            check_client(&request, may_be_rebound(&request), &["ours".to_owned()]).is_ok()
        };
        assert!(!is_served("/kv/a", "other", &["accept-language"]));
        assert!(
            is_served("/kv/a", "ours", &["accept-language"]) && is_served("/kv/a", "192.0.2.1", &["accept-language"])
        );
        assert!(
            is_served("/kv/a", "other", &[]) && is_served("/kv/a", "other", &["accept-language", "sec-fetch-mode"])
        );
        assert!(is_served("/livez", "other", &["accept-language"]));
    }

    #[test]
    fn deno_and_qt_differ_from_a_page_that_imitates_them() {
        let is_page = |accept: Option<&str>, languages, codecs| {
            let mut request = Request::get("/kv/a").header(ACCEPT_LANGUAGE, languages).header(ACCEPT_ENCODING, codecs);
            if let Some(accept) = accept {
                request = request.header(ACCEPT, accept);
            }
            may_be_rebound(&request.body(()).unwrap())
        };
        assert!(!is_page(Some("*/*"), "*", "gzip,br"), "Deno");
        assert!(!is_page(Some("application/json"), "en-US,*", "zstd, gzip, deflate"), "Qt 6");
        assert!(!is_page(None, "en-US,*", "gzip, deflate"), "Qt 5");
        for codecs in ["gzip, deflate", "identity", "identity;q=1, *;q=0"] {
            for accept in ["*/*", ""] {
                assert!(is_page(Some(accept), "*", codecs) && is_page(Some(accept), "en-US,*", codecs), "{codecs}");
            }
        }
        assert!(is_page(None, "en-US,en;q=0.9", "gzip, deflate"), "a WebSocket of Chromium");
    }
}
