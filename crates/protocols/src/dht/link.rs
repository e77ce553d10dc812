//! Parses the formats that other programs use for torrents and keys: magnet links (BEPs 9 and 46) and pkarr's z-base-32 keys.

use bytes::Bytes;
use data_encoding::{BASE32_NOPAD, Specification};

use super::name;
use crate::kademlia::Id;

const Z_BASE_32: &str = "ybndrfg8ejkmcpqxot1uwisza345h769";

/// The torrent or mutable item that a magnet link or a pkarr key refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    /// A torrent, by its info hash.
    Torrent(Id),
    /// A mutable item.
    Key {
        /// The public key of the item's owner.
        key: [u8; 32],
        /// The salt of the item, if the link contains one.
        salt: Option<Bytes>,
    },
}

impl Link {
    /// Parses a magnet link or a z-base-32 key. A key may have the prefix `pk:` and the suffix `/NAME`. Returns `None` for other text.
    pub fn parse(text: &str) -> Option<Self> {
        let Some(query) = strip_prefix(text, "magnet:?") else {
            let text = strip_prefix(text, "pk:").unwrap_or(text);
            let (digits, salt) = match text.split_once('/') {
                Some((digits, name)) => (digits, Some(name.parse::<name::Name>().ok()?.salt())),
                None => (text, None),
            };
            let encoding = Specification { symbols: Z_BASE_32.to_owned(), ..Specification::new() }.encoding().ok()?;
            return Some(Self::Key { key: encoding.decode(digits.as_bytes()).ok()?.try_into().ok()?, salt });
        };
        // Some programs write the colons of a URN as %3A.
        let query = query.replace("%3A", ":").replace("%3a", ":");
        let field = |name| query.split('&').find_map(|field| strip_prefix(field, name));
        if let Some(key) = field("xs=urn:btpk:") {
            let salt = field("s=").map(|digits| name::salt(&format!("hex:{digits}"))).transpose().ok()?;
            return Some(Self::Key { key: name::key(key)?, salt });
        }
        hash(field("xt=urn:btih:")?).map(Self::Torrent)
    }
}

/// Returns true if the text starts with `magnet:?`, ignoring case.
pub fn is_magnet(text: &str) -> bool {
    strip_prefix(text, "magnet:?").is_some()
}

/// Parses an info hash: 40 hexadecimal digits, 32 digits in base 32, or a magnet link.
pub fn info_hash(text: &str) -> Result<Id, String> {
    match (hash(text), Link::parse(text)) {
        (Some(hash), _) | (None, Some(Link::Torrent(hash))) => Ok(hash),
        (None, Some(Link::Key { .. }) | None) => {
            Err("an info hash has 40 hexadecimal digits or 32 digits in base 32, or is a magnet link with xt=urn:btih:"
                .to_owned())
        }
    }
}

fn hash(digits: &str) -> Option<Id> {
    let base_32 = || BASE32_NOPAD.decode(digits.to_ascii_uppercase().as_bytes()).ok()?.try_into().ok().map(Id);
    digits.parse().ok().or_else(base_32)
}

/// Removes a prefix, ignoring ASCII case.
fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix)).map(|(_, rest)| rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HASH: &str = "5fbfbff10c5d6a4ec8a88e4c6ab4c28b95eee401";

    #[test]
    fn info_hash_parses_from_all_supported_formats() {
        let forms = [
            HASH.to_owned(),
            "L67374IMLVVE5SFIRZGGVNGCROK65ZAB".to_owned(),
            format!("magnet:?xt=urn:btih:{HASH}&dn=a+name"),
            format!("MAGNET:?xt=urn:btmh:1220ab&xt=urn%3Abtih%3A{}", HASH.to_uppercase()),
            "magnet:?dn=x&xt=urn:btih:l67374imlvve5sfirzggvngcrok65zab".to_owned(),
        ];
        for form in forms {
            assert_eq!(info_hash(&form), Ok(HASH.parse().unwrap()), "{form}");
        }
        for bad in ["", "magnet:?", "magnet:?xt=urn:btih:5fbf", "magnet:?xt=urn:btmh:1220ab", &HASH[1..]] {
            assert!(info_hash(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn public_key_parses_from_all_supported_formats() {
        let key = |byte, salt: Option<&'static str>| Some(Link::Key { key: [byte; 32], salt: salt.map(Bytes::from) });
        let link = format!("magnet:?xs=urn:btpk:{}", "ab".repeat(32));
        assert_eq!(Link::parse(&link), key(0xab, None));
        assert_eq!(Link::parse(&format!("{link}&s=6869")), key(0xab, Some("hi")));
        assert_eq!(Link::parse(&format!("{link}&s=686")), None);
        assert_eq!(Link::parse(&"y".repeat(52)), key(0, None));
        assert_eq!(Link::parse(&format!("pk:{}o", "9".repeat(51))), key(0xff, None));
        assert_eq!(Link::parse("greeting"), None);
    }

    proptest! {
        #[test]
        fn info_hash_is_found_among_other_magnet_fields(hash: [u8; 20], before in "[^xX]{0,20}", after in "[^xX]{0,20}") {
            let link = format!("magnet:?{before}&xt=urn:btih:{}&{after}", BASE32_NOPAD.encode(&hash));
            prop_assert_eq!(info_hash(&link), Ok(Id(hash)));
        }
    }
}
