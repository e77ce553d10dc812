//! Ties a connection to the key that has admitted it, so that the connection ends when a reload removes that key.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Context;

use tokio_util::sync::WaitForCancellationFutureOwned;

use crate::net::tls::TrustedKey;

/// Shared between the socket of a connection and the handler of its requests.
#[derive(Clone, Debug, Default)]
pub(super) struct Tether(Arc<Mutex<Option<Tied>>>);

#[derive(Debug)]
struct Tied {
    key: Arc<TrustedKey>,
    removed: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Tether {
    /// Replaces the key, because the requests on the connection of a proxy can have different tokens.
    pub(super) fn tie_to(&self, key: Arc<TrustedKey>) {
        let mut tied = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !tied.as_ref().is_some_and(|tied| Arc::ptr_eq(&tied.key, &key)) {
            *tied = Some(Tied { removed: Box::pin(key.removed.clone().cancelled_owned()), key });
        }
    }

    /// Fails if the key is removed. Otherwise its removal wakes the task.
    pub(super) fn check(&self, context: &mut Context<'_>) -> io::Result<()> {
        let mut tied = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if tied.as_mut().is_some_and(|tied| tied.removed.as_mut().poll(context).is_ready()) {
            return Err(io::Error::new(ErrorKind::ConnectionAborted, "its key was removed"));
        }
        Ok(())
    }
}
