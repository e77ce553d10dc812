//! Reads the names of keys and nodes from certificates and from the first message of a handshake.
//!
//! The subject of a CA is `CN=netbelt key NAME`, and that of a node's leaf is `CN=ID`. The subject of a client's leaf is
//! `CN=client/NAME`. No id has a slash, so no release takes such a leaf for that of a node.

use netbelt_wire::node_id::NodeId;
use rustls::pki_types::CertificateDer;
use rustls::server::ClientHello;
use webpki::EndEntityCert;

pub(super) const KEY_PREFIX: &str = "netbelt key ";
pub(super) const CLIENT_PREFIX: &str = "client/";
pub(super) const HTTP1: &[u8] = b"http/1.1";
pub(super) const HTTP2: &[u8] = b"h2";
/// A node offers this prefix with its id as an application protocol (ALPN), so that a server can name the node even if the handshake fails.
pub(super) const NODE_PREFIX: &str = "netbelt-node/";
/// Maximum number of keys of the other side that a message lists.
const MAX_LISTED_KEYS: usize = 4;

/// The statements of a client about itself in its first message. These statements are not authenticated, so they grant no access.
#[derive(Debug)]
pub struct Greeting {
    pub node: Option<NodeId>,
    /// The names of the keys that the client trusts.
    pub keys: Vec<String>,
    pub offers_http2: bool,
}

impl Greeting {
    pub fn of(hello: &ClientHello<'_>) -> Self {
        let node = |protocol| std::str::from_utf8(protocol).ok()?.strip_prefix(NODE_PREFIX)?.parse().ok();
        let keys = hello.certificate_authorities().unwrap_or_default().iter();
        Self {
            offers_http2: hello.alpn().into_iter().flatten().any(|protocol| protocol == HTTP2),
            node: hello.alpn().into_iter().flatten().find_map(node),
            keys: keys.filter_map(|subject| key_name(subject.as_ref())).take(MAX_LISTED_KEYS).collect(),
        }
    }
}

/// Returns the id of the node to which a leaf certificate belongs.
pub fn node_name(leaf: &CertificateDer<'_>) -> Option<NodeId> {
    common_name(EndEntityCert::try_from(leaf).ok()?.subject())?.parse().ok()
}

pub fn is_for_client(leaf: &CertificateDer<'_>) -> bool {
    EndEntityCert::try_from(leaf)
        .is_ok_and(|leaf| common_name(leaf.subject()).is_some_and(|name| name.starts_with(CLIENT_PREFIX)))
}

/// Returns the name of the key that a leaf certificate names as its issuer.
pub fn issuer_name(leaf: &CertificateDer<'_>) -> Option<String> {
    key_name(EndEntityCert::try_from(leaf).ok()?.issuer())
}

/// Returns the name of the key whose CA has this subject.
pub(super) fn key_name(subject: &[u8]) -> Option<String> {
    let name = common_name(subject)?.strip_prefix(KEY_PREFIX)?;
    (name.len() == 8 && name.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| name.to_owned())
}

/// Formats the names of keys for a message: `the key a`, or `the keys a, b`.
pub fn key_list(names: &[String]) -> String {
    format!("the key{} {}", if names.len() == 1 { "" } else { "s" }, names.join(", "))
}

/// Returns the text of a subject in DER that ends with a short common name, as all subjects of netbelt do.
fn common_name(subject: &[u8]) -> Option<&str> {
    /// The object identifier 2.5.4.3, and the tag of a UTF-8 string.
    const COMMON_NAME: [u8; 6] = [6, 3, 0x55, 4, 3, 0x0c];
    let start = subject.windows(COMMON_NAME.len()).position(|bytes| bytes == COMMON_NAME)? + COMMON_NAME.len();
    let (length, text) = subject[start..].split_first()?;
    std::str::from_utf8(text).ok().filter(|text| text.len() == usize::from(*length))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn name_is_returned_only_if_its_length_matches(length in 0u8..20, text in "[a-z]{0,19}", noise in any::<Vec<u8>>()) {
            let subject = [&[6, 3, 0x55, 4, 3, 0x0c, length], text.as_bytes()].concat();
            prop_assert_eq!(common_name(&subject), (usize::from(length) == text.len()).then_some(&*text));
            prop_assert_eq!(key_name(&noise), None);
        }
    }
}
