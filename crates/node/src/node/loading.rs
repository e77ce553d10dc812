//! Answers probes while a node loads its data directory, which blocks the node's own thread.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, net};

use futures_util::future::join_all;
use hyper::Request;
use hyper::body::Incoming;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::site::Site;
use crate::http::monitoring::loading;
use crate::http::reply::Reply;
use crate::http::server::{self, AsyncHandler};
use crate::http::upgrade;
use netbelt_base::threads;

/// Connections wait this long for the node itself, so that a small directory causes no error responses.
const PATIENCE: Duration = Duration::from_millis(300);
/// Time for the responses in flight when the directory is loaded.
const DRAIN: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) enum Loading {
    /// The store of a Raft node, which has etcd's probes. The flag is set if a peer calls.
    Store(Arc<AtomicBool>),
    Other,
}

impl AsyncHandler for Loading {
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

/// Runs `load`, and serves the port of `site` and the one for `probes` on another thread meanwhile.
pub(super) fn serve_during<T>(
    site: &Site,
    handler: Loading,
    probes: Option<&TcpListener>,
    load: impl FnOnce() -> T,
) -> T {
    let loaded = CancellationToken::new();
    let start = || {
        let duplicate = |listener: &TcpListener| listener.as_fd().try_clone_to_owned().map(net::TcpListener::from);
        let listener = duplicate(&site.listener)?;
        let probes = probes.map(duplicate).transpose()?;
        let (credentials, loaded) = (site.credentials(), loaded.clone());
        let serve = async move {
            if loaded.run_until_cancelled(tokio::time::sleep(PATIENCE)).await.is_some() {
                let server = tokio::spawn(server::serve_with(
                    TcpListener::from_std(listener)?,
                    handler.clone(),
                    credentials,
                    loaded.clone(),
                ));
                let probes = probes.map(TcpListener::from_std).transpose()?;
                let probes = probes.map(|probes| tokio::spawn(server::serve_probes(probes, handler, loaded.clone())));
                loaded.cancelled().await;
                drop(tokio::time::timeout(DRAIN, join_all(probes.into_iter().chain([server]))).await);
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
