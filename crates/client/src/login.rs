//! The name and the password of a user, and the file in which an application keeps them:
//!
//! ```text
//! -----BEGIN CERTIFICATE-----
//! ...
//! user: app
//! password: 3f9c...
//! ```
//!
//! The certificates are those of the cluster's keys, if it has any. Other programs take the file as a list of CAs. They come
//! first, so that a truncated file cannot make a client send its password without TLS.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::Client;
use crate::tls::{Key, Keyring, SecretFile};

/// The name and the password of a user. A client sends them with each request, so use them over TLS or on a network that you trust.
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    name: String,
    password: String,
}

/// The reason why a credentials file is unusable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CredentialsError {
    /// The file cannot be read.
    #[error("cannot read the credentials file {}", .0.display())]
    Io(PathBuf, #[source] io::Error),
    /// The file has another content, for this reason.
    #[error("{} is not a credentials file: {}", .0.display(), .1)]
    Invalid(PathBuf, &'static str),
    /// Other users can read or change the file, which has this mode.
    #[error("other users can access the credentials file {} (mode {:o})", .0.display(), .1)]
    Exposed(PathBuf, u32),
}

impl Login {
    /// Creates a login. `name` must not contain a colon.
    pub fn new(name: impl Into<String>, password: impl Into<String>) -> Self {
        Self { name: name.into(), password: password.into() }
    }

    /// Returns the name of the user.
    pub fn name(&self) -> &str {
        &self.name
    }

    #[doc(hidden)]
    pub fn password(&self) -> &str {
        &self.password
    }

    /// Returns the value of the header `Authorization`.
    #[doc(hidden)]
    pub fn authorization(&self) -> String {
        format!("Basic {}", STANDARD.encode(format!("{}:{}", self.name, self.password)))
    }

    /// Returns the text of a credentials file for a cluster with the keys of `keyring`.
    #[doc(hidden)]
    pub fn file(&self, keyring: Option<&Keyring>) -> String {
        let Self { name, password } = self;
        let authorities = keyring.map_or_default(Keyring::authorities);
        format!(
            "# Credentials for a raft-node cluster. Keep this file secret.\n{authorities}user: {name}\npassword: {password}\n"
        )
    }

    /// Returns the login in a credentials file, and the keys that its client must trust.
    fn parse(text: &[u8]) -> Result<(Self, Vec<Key>), &'static str> {
        let text = str::from_utf8(text).or(Err("it is not UTF-8"))?;
        let field = |start: &str, fault| {
            let values: Vec<_> = text.lines().filter_map(|line| line.trim_start().strip_prefix(start)).collect();
            if let [value] = values[..] { Ok(value.trim()) } else { Err(fault) }
        };
        let name = field("user:", "it needs one line that starts with 'user:'")?;
        let password = field("password:", "it needs one line that starts with 'password:'")?;
        if name.is_empty() || name.contains(':') || password.is_empty() {
            return Err("the name or the password is empty, or the name has a colon");
        }
        // Without its certificate, the client would send the password without TLS.
        let keys =
            Key::parse_authorities(text.as_bytes()).ok().filter(|keys| !keys.is_empty() || !text.contains("-----"));
        Ok((Self::new(name, password), keys.ok_or("its certificate is damaged, or not that of a key of netbelt")?))
    }
}

/// Prints only the name.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Client {
    /// Sets [`login`](Self::login). For a cluster with a key, prefer [`with_credentials_file`](Self::with_credentials_file).
    #[must_use]
    pub fn with_login(self, name: impl Into<String>, password: impl Into<String>) -> Self {
        Self { login: Some(Login::new(name, password)), ..self }
    }

    /// Logs in with a file from `raft-ctl user add`. If the cluster has a key, the file also sets [`keyring`](Self::keyring).
    ///
    /// # Errors
    /// Fails if other users can read or change the file, unless it is a secret of Docker, Kubernetes or systemd.
    pub fn with_credentials_file(self, path: impl AsRef<Path>) -> Result<Self, CredentialsError> {
        let path = path.as_ref();
        let file = SecretFile::read(path).map_err(|error| CredentialsError::Io(path.to_owned(), error))?;
        let (login, keys) = Login::parse(&file.text).map_err(|why| CredentialsError::Invalid(path.to_owned(), why))?;
        if let Some(mode) = file.exposing_mode {
            return Err(CredentialsError::Exposed(path.to_owned(), mode));
        }
        let keyring =
            (!keys.is_empty()).then(|| Keyring::new(keys, None).expect("only the keys of a node can be invalid"));
        Ok(Self { login: Some(login), keyring: keyring.map(Arc::new).or(self.keyring), ..self })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn file_has_the_login_and_only_the_certificate_of_the_key() {
        let key = Key::generate().unwrap();
        let secrets = [key.token().to_owned(), "PRIVATE".to_owned(), "TOKEN".to_owned()];
        let name = key.name().to_owned();
        let login = Login::new("app", "a b:c");
        let text = login.file(Some(&Keyring::new(vec![key], None).unwrap()));
        assert!(!secrets.iter().any(|secret| text.contains(secret)), "{text}");
        let (parsed, keys) = Login::parse(text.replace('\n', "\r\n").as_bytes()).unwrap();
        assert_eq!((parsed, Vec::from_iter(keys.iter().map(Key::name))), (login, vec![&*name]));
        for damaged in [text.replace("BEGIN", "BEGN"), text.replace("END", ""), text.replace("MII", "MI")] {
            assert!(Login::parse(damaged.as_bytes()).is_err(), "a damaged certificate must not switch TLS off");
        }
    }

    proptest! {
        #[test]
        fn any_text_gives_an_error_or_a_login_that_survives_its_file(text in "(user:|password:|-----|[a: \t\r\n]){0,12}") {
            if let Ok((login, _)) = Login::parse(text.as_bytes()) {
                prop_assert_eq!(Login::parse(login.file(None).as_bytes()).unwrap().0, login);
            }
        }
    }
}
