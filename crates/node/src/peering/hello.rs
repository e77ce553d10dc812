//! A node that has a data directory identifies itself with these HTTP headers in a connection [upgrade](super::upgrade):
//!
//! ```text
//! netbelt-cluster: 9f..         the sender's cluster id, once it is known
//! netbelt-incarnation: 3c..     the id of the sender's data directory
//! netbelt-starts: 2 5e..,c1..   the sender's boot history, see identity::boot_history
//! netbelt-state: begun          "begun" if the sender has data, or "new" if it has none yet, see founding
//! netbelt-knows: 70.. 17        the receiver's data directory id and latest boot number, if the sender has stored them
//! netbelt-start: 9 d4..         the number and id of the sender's last boot that the receiver saw, if that is an older boot
//! netbelt-applies: 5            the newest data format whose log the sender can apply
//! netbelt-users: 17             the epoch of the dialler's users, if they are enabled
//! netbelt-clients: db1:2379     the dialler's address for clients, if the operator has given one
//! netbelt-urls: http://db1:2379 the URLs of the dialler's ports for clients, if it has such ports
//! ```

use std::str::FromStr;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};

use super::upgrade::{APPLIES, Version};
use crate::identity::data_dir::USERS_FORMAT;
use crate::identity::known_peers::Hello;
use crate::net::header::parse_header;
use crate::net::peer_addrs::is_addr;

const CLUSTER: HeaderName = HeaderName::from_static("netbelt-cluster");
const INCARNATION: HeaderName = HeaderName::from_static("netbelt-incarnation");
const STARTS: HeaderName = HeaderName::from_static("netbelt-starts");
const START: HeaderName = HeaderName::from_static("netbelt-start");
const STATE: HeaderName = HeaderName::from_static("netbelt-state");
const KNOWS: HeaderName = HeaderName::from_static("netbelt-knows");
pub(crate) const USERS: HeaderName = HeaderName::from_static("netbelt-users");
const URLS: HeaderName = HeaderName::from_static("netbelt-urls");
const CLIENTS: HeaderName = HeaderName::from_static("netbelt-clients");
const NEW: &str = "new";
const BEGUN: &str = "begun";

/// Where clients reach a node, as far as its operator has stated that.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientAddrs {
    pub(crate) addr: Option<String>,
    pub(crate) urls: Vec<String>,
}

impl ClientAddrs {
    /// More could exceed the limit of a request's headers.
    const MAX_URLS: usize = 16;

    /// Commas separate the `urls`. Drops invalid items.
    pub(crate) fn new(addr: Option<String>, urls: &str) -> Self {
        let urls = urls.split(',').filter(|url| url.split_once("://").is_some_and(|(_, addr)| is_addr(addr)));
        Self { addr: addr.filter(|addr| is_addr(addr)), urls: urls.take(Self::MAX_URLS).map(str::to_owned).collect() }
    }

    pub(crate) fn in_headers(headers: &HeaderMap) -> Self {
        Self::new(parse_header(headers, &CLIENTS), &parse_header::<String>(headers, &URLS).unwrap_or_default())
    }

    pub(crate) fn introduce(self, headers: &mut HeaderMap) {
        for (name, text) in [(CLIENTS, self.addr.unwrap_or_default()), (URLS, self.urls.join(","))] {
            headers
                .extend(HeaderValue::try_from(text).ok().filter(|value| !value.is_empty()).map(|value| (name, value)));
        }
    }
}

/// Writes this node's identity and netbelt version into `headers`.
pub(crate) fn introduce(hello: &Hello, headers: &mut HeaderMap) {
    let value = |text: String| HeaderValue::try_from(text).expect("digits are a header's value");
    headers.insert(INCARNATION, value(hello.incarnation.to_string()));
    headers.insert(STARTS, value(hello.starts.to_string()));
    headers.insert(APPLIES, HeaderValue::from(USERS_FORMAT));
    Version::put_own(headers);
    headers.insert(STATE, HeaderValue::from_static(if hello.has_begun { BEGUN } else { NEW }));
    let optional = [
        (CLUSTER, hello.cluster.map(|cluster| cluster.to_string())),
        (KNOWS, hello.knows.map(|known| known.to_string())),
        (START, hello.proof.map(|start| start.to_string())),
    ];
    for (name, text) in optional {
        text.map(|text| headers.insert(name, value(text)));
    }
}

/// Parses a peer's identity. Returns `None` if a required header is missing or any header is invalid.
pub(crate) fn hello_in(headers: &HeaderMap) -> Option<Hello> {
    /// Returns `Some(None)` if the header is absent, and `None` if it is invalid.
    fn optional<T: FromStr>(headers: &HeaderMap, name: &HeaderName) -> Option<Option<T>> {
        if headers.contains_key(name) { parse_header(headers, name).map(Some) } else { Some(None) }
    }
    let has_begun = match headers.get(STATE)?.to_str().ok()? {
        BEGUN => true,
        NEW => false,
        _ => return None,
    };
    Some(Hello {
        cluster: optional(headers, &CLUSTER)?,
        incarnation: parse_header(headers, &INCARNATION)?,
        starts: parse_header(headers, &STARTS)?,
        proof: optional(headers, &START)?,
        has_begun,
        knows: optional(headers, &KNOWS)?,
    })
}
