//! Answers probes while a node loads its data directory, which blocks the node's own thread.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, net};

use hyper::Request;
use hyper::body::Incoming;
use netbelt_base::threads;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::site::Site;
use crate::http::access::logins::Logins;
use crate::http::access::port::Port;
use crate::http::connection::server;
use crate::http::connection::server::AsyncHandler;
use crate::http::connection::spread::{Spread, Threads};
use crate::http::monitoring::loading;
use crate::peering::upgrade;
use crate::reply::Reply;

/// Connections wait this long for the node itself, so that a small directory causes no error responses.
const PATIENCE: Duration = Duration::from_millis(300);
/// Time for the responses in flight when the directory is loaded.
const DRAIN: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) enum Loading {
    /// The store of a Raft node, which has etcd's probes. The flag is set if a peer calls.
    Store(Arc<AtomicBool>),
    Other,
}

impl AsyncHandler for Loading {
    /// A user must get the answer that the node is loading, and not that its password is wrong.
    fn logins(&self) -> Option<Arc<Logins>> {
        matches!(self, Self::Store(_)).then(Arc::default)
    }

    async fn answer(&self, request: Request<Incoming>, _: bool) -> Reply {
        match self {
            Self::Store(was_dialled) => {
                was_dialled.fetch_or(request.uri().path() == upgrade::PATH, Ordering::Relaxed);
                loading::answer_for_store(&request).await
            }
            Self::Other => loading::answer(&request).await,
        }
    }
}

/// Runs `load`, and serves the ports of `site` on another thread meanwhile.
pub(crate) fn serve_during<T>(site: &Site, handler: Loading, load: impl FnOnce() -> T) -> T {
    let loaded = CancellationToken::new();
    let start = || {
        let duplicate = |listener: &TcpListener| listener.as_fd().try_clone_to_owned().map(net::TcpListener::from);
        let listener = duplicate(&site.listener)?;
        let mut ports = Vec::new();
        for port in &site.ports {
            ports.push((duplicate(&port.listener)?, port.purpose, port.allows_plain, port.certificates.clone()));
        }
        let credentials = site.credentials();
        let loaded = loaded.clone();
        let serve = async move {
            if loaded.run_until_cancelled(tokio::time::sleep(PATIENCE)).await.is_some() {
                let register = |(listener, purpose, allows_plain, certificates)| {
                    Ok(Port { listener: TcpListener::from_std(listener)?, purpose, allows_plain, certificates })
                };
                let ports = ports.into_iter().map(register).collect::<io::Result<_>>()?;
                let listener = TcpListener::from_std(listener)?;
                let spread = Spread::new(Threads::ONE);
                let server =
                    tokio::spawn(server::serve_with(listener, ports, handler, credentials, spread, loaded.clone()));
                loaded.cancelled().await;
                drop(tokio::time::timeout(DRAIN, server).await);
            }
            io::Result::Ok(())
        };
        threads::with_runtime("loading", move |runtime| runtime.block_on(serve))
    };
    let thread = start().inspect_err(|error| tracing::debug!("cannot answer probes while loading: {error}"));
    let result = load();
    loaded.cancel();
    drop(thread.map(|(_, thread)| thread.join()));
    result
}
