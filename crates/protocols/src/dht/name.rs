//! Human-readable names for values. A named value is a mutable item whose salt is derived from the name.
//!
//! The salt is the SHA-256 of the name, because names may exceed the salt limit of 64 bytes. Readers find the item by its [`Address`],
//! which consists of the owner's key and the name.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use netbelt_wire::hex;
use sha2::{Digest, Sha256};

use crate::kademlia::{Id, MAX_SALT};

/// Maximum length of a name in bytes. A name should fit on one line.
pub const MAX_NAME: usize = 255;

/// Domain separation prefix for deriving the signing key of a public name. Any user can derive that key, and so can write to the name.
const PUBLIC_KEY_DOMAIN: &[u8] = b"netbelt public name\0";

/// The prefix of a salt that is written in hexadecimal.
const HEX_PREFIX: &str = "hex:";

/// The human-readable name of a value in the DHT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name(String);

/// A name together with its owner. Written as `KEY/NAME`, where `KEY` is the owner's public key in 64 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub key: [u8; 32],
    pub name: Name,
}

/// The item that the user wants to look up, parsed from text. Each variant stands for one accepted text format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// `KEY/NAME`.
    Address(Address),
    /// 64 hexadecimal digits: the public key that signs a mutable item. The text does not give the item's salt, which can be arbitrary.
    Key([u8; 32]),
    /// 40 hexadecimal digits: the id of an item.
    Target(Id),
    /// Any other text: a name without an owner's key.
    Name(Name),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    #[error("a name needs at least one character")]
    Empty,
    #[error("this name has {0} bytes, but a name has at most {MAX_NAME}")]
    Long(usize),
    #[error("a name cannot contain control characters, such as line breaks")]
    Control,
}

impl Name {
    pub fn salt(&self) -> Bytes {
        Bytes::copy_from_slice(&Sha256::digest(&self.0))
    }

    /// Returns the signing key for using this name as a public name. The key depends only on the name, so any user can write to the name.
    pub fn public_key(&self) -> SigningKey {
        SigningKey::from_bytes(&Sha256::new().chain_update(PUBLIC_KEY_DOMAIN).chain_update(&self.0).finalize().into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        match text.len() {
            0 => Err(InvalidName::Empty),
            long @ MAX_NAME.. if long > MAX_NAME => Err(InvalidName::Long(long)),
            _ if text.contains(char::is_control) => Err(InvalidName::Control),
            _ => Ok(Self(text.to_owned())),
        }
    }
}

impl FromStr for Wanted {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        if let Some((owner, name)) = text.split_once('/')
            && let Some(key) = key(owner)
        {
            return Ok(Self::Address(Address { key, name: name.parse()? }));
        }
        match (key(text), text.parse()) {
            (Some(key), _) => Ok(Self::Key(key)),
            (None, Ok(target)) => Ok(Self::Target(target)),
            (None, Err(_)) => text.parse().map(Self::Name),
        }
    }
}

/// Parses a salt from user input: plain text, or `hex:` followed by hexadecimal digits.
pub fn salt(text: &str) -> Result<Bytes, String> {
    let salt = match text.strip_prefix(HEX_PREFIX) {
        Some(digits) => hex::parse(digits.as_bytes())?,
        None => text.as_bytes().to_vec(),
    };
    match salt.len() {
        0..=MAX_SALT => Ok(salt.into()),
        long => Err(format!("this salt has {long} bytes, but a salt has at most {MAX_SALT}")),
    }
}

/// Formats a salt as a single word that needs no shell quoting and that [`salt`] can parse.
pub fn salt_word(salt: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    match std::str::from_utf8(salt) {
        Ok(text) if !salt.is_empty() && salt.iter().all(is_plain) && salt[0] != b'-' => text.to_owned(),
        Ok(_) | Err(_) => format!("{HEX_PREFIX}{}", hex::of(salt)),
    }
}

/// Parses a key of 64 hexadecimal digits.
pub fn key(text: &str) -> Option<[u8; 32]> {
    // `hex::parse` skips spaces, so without this check a name with spaces could pass as a key.
    let is_key = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_key {
        return None;
    }
    hex::parse(text.as_bytes()).ok()?.try_into().ok()
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", hex::of(&self.key), self.name)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn wanted(text: &str) -> Wanted {
        text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn parser_recognises_each_kind_of_item_reference() {
        let digits = "0123456789abcdefABCDEF00000000000000000000000000000000000000beef";
        assert_eq!(wanted(digits), Wanted::Key(key(digits).unwrap()));
        assert_eq!(wanted(&digits[..40]), Wanted::Target(digits[..40].parse().unwrap()));
        for name in ["greeting", "a/b", "deadbeef", &digits[1..], &format!("{}/x", &digits[1..]), &" ".repeat(64)] {
            assert_eq!(wanted(name), Wanted::Name(name.parse().unwrap()));
        }
        let Wanted::Address(address) = wanted(&format!("{digits}/a/b")) else { panic!("it is an address") };
        assert_eq!((address.key, address.name.as_str()), (key(digits).unwrap(), "a/b"));
        assert_eq!(format!("{digits}/").parse::<Wanted>(), Err(InvalidName::Empty));
    }

    #[test]
    fn empty_long_or_multiline_name_is_rejected() {
        assert_eq!("".parse::<Name>(), Err(InvalidName::Empty));
        assert_eq!("a\nb".parse::<Name>(), Err(InvalidName::Control));
        assert_eq!("é".repeat(128).parse::<Name>(), Err(InvalidName::Long(256)));
        assert!("x".repeat(MAX_NAME).parse::<Name>().is_ok());
    }

    #[test]
    fn salt_parses_from_text_or_hex() {
        assert_eq!(salt("foobar").as_deref(), Ok(&b"foobar"[..]));
        assert_eq!(salt("hex:00ff").as_deref(), Ok(&[0, 255][..]));
        assert!(salt("hex:0").unwrap_err().contains("half a byte"));
        assert!(salt(&"x".repeat(65)).unwrap_err().contains("has 65 bytes, but a salt has at most 64"));
    }

    #[test]
    fn signing_key_is_derived_from_public_name() {
        let key = |name: &str| name.parse::<Name>().unwrap().public_key();
        assert_eq!(key("board"), key("board"));
        assert_ne!(key("board"), key("board2"));
        // The salt must never change, because other releases must find the items that this release writes.
        let board: Name = "board".parse().unwrap();
        assert_eq!(hex::of(&board.salt()), "859169b38185780daa5497983ff20d2994390058d8a71f2847ac7846f970971e");
    }

    proptest! {
        #[test]
        fn address_round_trips(key in any::<[u8; 32]>(), name in "[^\\pC]{1,40}") {
            let address = Address { key, name: name.parse().unwrap() };
            prop_assert_eq!(address.to_string().parse(), Ok(Wanted::Address(address)));
        }

        #[test]
        fn salt_round_trips(bytes in proptest::collection::vec(any::<u8>(), 0..=MAX_SALT), text in "[a-z.-]{1,9}") {
            for bytes in [&bytes[..], text.as_bytes()] {
                let word = salt_word(bytes);
                prop_assert!(word.starts_with(HEX_PREFIX) || word.as_bytes() == bytes, "{}", word);
                prop_assert!(salt(&word).is_ok_and(|salt| salt == bytes), "{}", word);
            }
        }
    }
}
