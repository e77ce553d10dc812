//! Certificates that an operator has made with other tools, in place of a key file.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio_util::sync::CancellationToken;

/// Supplies the settings of each new connection, which verify the host that is dialled.
pub trait Certified: Debug + Send + Sync {
    fn config(&self) -> Arc<ClientConfig>;

    /// Returns the cause and the remedy if a handshake has failed because of the server's certificate.
    fn explain(&self, error: &io::Error) -> Option<String>;

    /// Returns a token that is cancelled when one of the present CAs is removed.
    fn distrusted(&self) -> CancellationToken {
        CancellationToken::new()
    }
}
