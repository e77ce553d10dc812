//! TLS 1.3 between the nodes of a cluster and their clients, from one key file. docs/design/keys.md has the reasons.
//!
//! - [`key`]: the file, with a certificate authority (CA) and a token. `files` reads it.
//! - `leaves`: the certificates that a node creates in memory at each start, and those for clients.
//! - `verify`: the check of the other side's certificate. `names` reads the names in a certificate.
//! - `trusted`: the current keys and their tokens.
//! - `certified`: an operator's certificates in place of the file.
//! - `ciphers`: the algorithms.
//! - [`keyring`]: the keys of a process, and the TLS settings that result from them.

mod certified;
#[doc(hidden)]
pub mod ciphers;
mod files;
pub mod key;
pub mod keyring;
mod leaves;
mod names;
mod trusted;
mod verify;

#[doc(hidden)]
pub use certified::Certified;
pub use files::KeyFileError;
pub(crate) use files::SecretFile;
#[doc(hidden)]
pub use files::server_addr;
pub use key::{Key, KeyError};
#[doc(hidden)]
pub use keyring::ServerConfigs;
pub use keyring::{Keyring, Node};
#[doc(hidden)]
pub use leaves::ClientFiles;
#[doc(hidden)]
pub use names::{Greeting, is_for_client, issuer_name, key_list, node_name};
#[doc(hidden)]
pub use trusted::{Access, TrustedKey};
#[doc(hidden)]
pub use verify::ForeignCertificate;
