//! Creates the client of a tool, and gives its errors their exit codes.

use super::key_options::KeyFiles;
use crate::client::{Client, Error};
use crate::command::{Failure, Kind};

/// Returns a client of `nodes`, which run the program `server`.
pub(super) fn new(nodes: &[String], server: &'static str, keys: &KeyFiles) -> Result<Client, Failure> {
    let mut client = Client::new(nodes);
    (client.server, client.keyring) = (server, keys.keyring()?);
    Ok(client)
}

/// Converts the error of a request for the status or the health of a node.
pub(super) fn status_failure(error: Error) -> Failure {
    let kind = match error {
        Error::Unavailable(_) => Kind::NoLeader,
        _ if error.is_key_mismatch() => Kind::Peer,
        _ => Kind::Unreachable,
    };
    Failure::of(kind, error)
}
