//! What a request presents to prove its caller, and the tokens of users.
//!
//! A token is a MAC of the user's name and of its password's hash. So every node can check it, it survives elections and restarts, and a
//! new password ends it.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hyper::header::HeaderValue;
use netbelt_protocols::kv::caller::{Caller, Name};
use netbelt_protocols::kv::request::MAX_NAME_BYTES;
use netbelt_protocols::kv::users::{Secret, User};

/// No token of a key has a dot.
const TOKEN_PREFIX: &str = "user.";

/// The extension of a request to a store. A request without it is anonymous.
#[derive(Clone)]
pub(crate) enum Claim {
    Proved(Caller),
    /// Needs bcrypt, or newer users than this node has. If it `replaces_key`, nothing else admits the request to its port.
    Unproved {
        credential: Credential,
        replaces_key: bool,
    },
}

#[derive(Clone)]
pub(crate) enum Credential {
    Password {
        name: Name,
        password: Vec<u8>,
    },
    Token {
        name: Name,
        mac: blake3::Hash,
    },
    /// Such as a token of the etcd that this cluster has replaced.
    Malformed,
}

/// The content of the header `Authorization`, or of etcd's `token`.
pub(crate) enum Authorization<'a> {
    /// RFC 7617.
    Basic {
        name: Vec<u8>,
        password: Vec<u8>,
    },
    /// `Bearer TOKEN` (RFC 6750), or etcd's bare token.
    Token(&'a str),
    Malformed,
}

impl<'a> Authorization<'a> {
    pub(crate) fn parse(header: &'a HeaderValue) -> Self {
        let basic = |encoded: &str| {
            let mut name = STANDARD.decode(encoded.trim()).ok()?;
            let password = name.split_off(name.iter().position(|byte| *byte == b':')? + 1);
            name.pop();
            Some(Self::Basic { name, password })
        };
        let Ok(text) = header.to_str() else { return Self::Malformed };
        match text.split_once(' ') {
            None => Self::Token(text),
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Self::Token(token.trim()),
            Some((scheme, encoded)) if scheme.eq_ignore_ascii_case("basic") => {
                basic(encoded).unwrap_or(Self::Malformed)
            }
            Some(_) => Self::Malformed,
        }
    }

    /// Returns the part that can be the token of a key, which counts under any user name.
    pub(crate) fn secret(&self) -> &[u8] {
        match self {
            Self::Basic { password, .. } => password,
            Self::Token(token) => token.as_bytes(),
            Self::Malformed => &[],
        }
    }

    pub(crate) fn into_credential(self) -> Credential {
        let parsed = match self {
            Self::Basic { name, password } => name_of(&name).map(|name| Credential::Password { name, password }),
            Self::Token(token) => parse_token(token),
            Self::Malformed => None,
        };
        parsed.unwrap_or(Credential::Malformed)
    }
}

/// Returns `None` if no user can have this name.
pub(crate) fn name_of(bytes: &[u8]) -> Option<Name> {
    str::from_utf8(bytes).ok().filter(|name| name.len() <= MAX_NAME_BYTES).map(Name::from)
}

fn parse_token(token: &str) -> Option<Credential> {
    let (name, mac) = token.strip_prefix(TOKEN_PREFIX)?.split_once('.')?;
    let name = name_of(&URL_SAFE_NO_PAD.decode(name).ok()?)?;
    Some(Credential::Token { name, mac: blake3::Hash::from_hex(mac).ok()? })
}

/// Returns `None` for a user without a password.
pub(crate) fn mac(secret: &Secret, name: &str, user: &User) -> Option<blake3::Hash> {
    let mut hasher = blake3::Hasher::new_keyed(&secret.0);
    hasher.update(&user.password_revision.to_be_bytes()).update(&(name.len() as u64).to_be_bytes());
    Some(hasher.update(name.as_bytes()).update(user.password.as_ref()?.as_bytes()).finalize())
}

pub(crate) fn token(name: &str, mac: &blake3::Hash) -> String {
    format!("{TOKEN_PREFIX}{}.{mac}", URL_SAFE_NO_PAD.encode(name))
}

/// A header must parse without a panic, and a token must name the user for which it was made.
pub(crate) fn fuzz(bytes: &[u8]) {
    let parse = |header: &HeaderValue| Authorization::parse(header).into_credential();
    if let Ok(Credential::Password { name, .. } | Credential::Token { name, .. }) =
        HeaderValue::from_bytes(bytes).as_ref().map(parse)
    {
        let header = HeaderValue::try_from(token(&name, &blake3::hash(bytes))).expect("a token is ASCII");
        assert!(
            matches!(parse(&header), Credential::Token { name: again, mac } if again == name && mac == blake3::hash(bytes))
        );
    }
}
