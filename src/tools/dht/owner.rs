//! The user's signing key. Only the owner of this key can change the values that the user has stored in the DHT.

use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;

use super::files;
use crate::command::Failure;
use crate::dht::name;
use crate::wire::hex;

/// Returns the path of the key file: `--key` if given, and otherwise `dht.key` in the user's data directory.
pub(in crate::tools) fn path(key: Option<&Path>) -> Result<PathBuf, Failure> {
    if let Some(key) = key {
        return Ok(key.to_owned());
    }
    let directory = data_directory().ok_or_else(|| {
        Failure::local("no place for your key: this user has no home directory. Name a file with --key")
    })?;
    Ok(directory.join("dht.key"))
}

/// Returns the user's data directory for netbelt.
pub(super) fn data_directory() -> Option<PathBuf> {
    let data = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let home = || std::env::home_dir().filter(|dir| dir.is_absolute()).map(|home| home.join(".local/share"));
    Some(data.or_else(home)?.join("netbelt"))
}

/// Reads the key file. Returns `None` if the file does not exist.
pub(in crate::tools) fn read(path: &Path) -> Result<Option<SigningKey>, Failure> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Failure::local(format!("cannot read the key file {}: {error}", path.display()))),
    };
    let Some(seed) = name::key(text.trim()) else {
        return Err(Failure::local(format!(
            "{} is not a key file: a key file has 64 hexadecimal digits. Restore it, or name another file with --key",
            path.display()
        )));
    };
    if path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o077 != 0) {
        tracing::warn!("other users can read your key and change your values: run chmod 600 {}", path.display());
    }
    Ok(Some(SigningKey::from_bytes(&seed)))
}

/// Reads the key file, and creates it first if it does not exist.
pub(in crate::tools) fn read_or_make(path: &Path) -> Result<SigningKey, Failure> {
    if let Some(key) = read(path)? {
        return Ok(key);
    }
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| {
        Failure::local(format!("cannot create a key: the system provides no random numbers: {error}"))
    })?;
    let make = || {
        files::create_private_parent(path)?;
        let mut file = files::new_beside(path)?;
        file.write_all(format!("{}\n", hex::of(&seed)).as_bytes())?;
        file.as_file().sync_all()?;
        match file.persist_noclobber(path) {
            Ok(_) => Ok(true),
            Err(error) if error.error.kind() == ErrorKind::AlreadyExists => Ok(false), // another process created the file first
            Err(error) => Err(error.error),
        }
    };
    let is_new =
        make().map_err(|error| Failure::local(format!("cannot write your key to {}: {error}", path.display())))?;
    if is_new {
        tracing::info!(
            "created your key pair in {}. Back this file up and keep it secret, because only its key can change your values",
            path.display()
        );
    }
    read(path)?.ok_or_else(|| {
        Failure::local(format!("the key file {} was deleted right after it was created", path.display()))
    })
}
