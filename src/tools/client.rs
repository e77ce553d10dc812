//! Creates the client of a tool, and gives its errors their exit codes.

use std::time::Duration;

use netbelt_base::address::{LOOK_UP_TIMEOUT, look_up_ahead};
use netbelt_cli::{Failure, Kind};
use netbelt_client::http::connection::ClientError;
use netbelt_client::{Client, Error};
use netbelt_node::net::x509;

use super::key_options::KeyFiles;

/// Returns a client of `nodes`, which run the program `server`.
pub(super) fn new(nodes: &[String], server: &'static str, keys: &KeyFiles) -> Result<Client, Failure> {
    let mut client = Client::new(nodes);
    (client.server, client.keyring) = (server, keys.keyring()?);
    Ok(client)
}

/// Like [`new`], for a command that tries only once. Looks the names up first, within `timeout`, because the time limit of a connection is
/// too short for a slow name server.
pub(super) async fn resolved(
    nodes: &[String],
    server: &'static str,
    keys: &KeyFiles,
    timeout: Option<Duration>,
) -> Result<Client, Failure> {
    let client = new(nodes, server, keys)?;
    look_up_ahead(nodes.to_vec(), timeout.unwrap_or(LOOK_UP_TIMEOUT)).await;
    Ok(client)
}

/// Returns true if a request for the status has failed although a server has answered. A guard must not take that server for a dead node.
pub(super) fn has_answered(error: &Error) -> bool {
    match error {
        Error::Connection(ClientError::Connect { source, .. } | ClientError::Lost { source, .. }) => {
            error.is_key_mismatch() || x509::is_tls_error(source)
        }
        Error::Connection(ClientError::TimedOut { .. }) | Error::Silent(..) => false,
        _ => true,
    }
}

/// Converts the error of a request for the status or the health of a node.
pub(super) fn status_failure(error: Error) -> Failure {
    let kind = match error {
        Error::Unavailable(_) => Kind::NoLeader,
        _ if error.is_key_mismatch() => Kind::Peer,
        _ => Kind::Unreachable,
    };
    Failure::from(error).with_kind(kind)
}
