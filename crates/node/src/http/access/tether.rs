//! Ties a connection to the key or the CA that has admitted it, so that the connection ends when a reload removes that.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;

use netbelt_client::tls::TrustedKey;
use netbelt_os::lock::Mutex;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Shared between the socket of a connection and the handler of its requests.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tether(Arc<Mutex<Vec<Tied>>>);

#[derive(Debug)]
struct Tied {
    /// `None` for the operator's CAs.
    key: Option<Arc<TrustedKey>>,
    removed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Tether {
    /// The requests on the connection of a proxy can have different tokens. So this replaces the earlier keys, unless their requests
    /// may still be running.
    pub(crate) fn tie_to(&self, key: Arc<TrustedKey>, is_multiplexed: bool) {
        let mut tied = self.0.lock();
        if !tied.iter().flat_map(|tied| &tied.key).any(|tied| Arc::ptr_eq(tied, &key)) {
            tied.retain(|tied| is_multiplexed || tied.key.is_none());
            tied.push(Tied { removed: Box::pin(key.removed.clone().cancelled_owned()), key: Some(key) });
        }
    }

    pub(crate) fn tie_to_authorities(&self, removed: CancellationToken) {
        let tied = Tied { key: None, removed: Box::pin(removed.cancelled_owned()) };
        self.0.lock().push(tied);
    }

    /// Fails if a key is removed. Otherwise its removal wakes the task.
    pub(crate) fn check(&self, context: &mut Context<'_>) -> io::Result<()> {
        let mut tied = self.0.lock();
        if tied.iter_mut().any(|tied| tied.removed.as_mut().poll(context).is_ready()) {
            return Err(io::Error::new(ErrorKind::ConnectionAborted, "its key was removed"));
        }
        Ok(())
    }
}
