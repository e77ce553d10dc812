//! The key of an owner. Only this key can change the named values that it has signed.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use ed25519_dalek::SigningKey;
use netbelt_base::atomic_file::{AtomicFile, dir_of};
use netbelt_protocols::dht::name;
use netbelt_wire::hex;

use super::error::Error;

/// Maximum size of a key file. The key has 64 digits.
const MAX_FILE_BYTES: usize = 4096;

/// Returns a new random key.
pub fn generate() -> Result<SigningKey, Error> {
    let mut seed = [0; 32];
    let doing = "create a key: the system provides no random numbers";
    getrandom::fill(&mut seed).map_err(|error| Error::System(doing, io::Error::other(error)))?;
    Ok(SigningKey::from_bytes(&seed))
}

/// Reads the key file. Returns `None` if the file does not exist.
pub fn read(path: &Path) -> Result<Option<SigningKey>, Error> {
    let text = match netbelt_base::text::read_file(path, MAX_FILE_BYTES) {
        Ok(text) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::file("read the key file", path)(error)),
    };
    let seed = name::key(text.trim()).ok_or_else(|| Error::InvalidKey(path.to_owned()))?;
    if path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o077 != 0) {
        tracing::warn!("other users can read your key and change your values: run chmod 600 {}", path.display());
    }
    Ok(Some(SigningKey::from_bytes(&seed)))
}

/// Reads the key file, and creates it first if it does not exist.
pub fn read_or_create(path: &Path) -> Result<SigningKey, Error> {
    if let Some(key) = read(path)? {
        return Ok(key);
    }
    let text = hex::of(generate()?.as_bytes()) + "\n";
    let failed = Error::file("write your key to", path);
    match create_private(path, text.as_bytes()).map_err(failed)?.commit_new() {
        Ok(_) => tracing::info!(
            "created your key pair in {}. Back this file up and keep it secret, because only its key can change your values",
            path.display()
        ),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {} // another process created the file first
        Err(error) => return Err(failed(error)),
    }
    read(path)?.ok_or_else(|| Error::KeyDeleted(path.to_owned()))
}

/// Prepares a file that only this user can read. Creates its directory if that is missing.
pub(super) fn create_private(path: &Path, content: &[u8]) -> io::Result<AtomicFile> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir_of(path))?;
    let mut file = AtomicFile::create(path, 0o600)?;
    file.write_all(content).map(|()| file)
}
