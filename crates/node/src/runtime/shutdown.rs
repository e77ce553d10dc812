//! Runs a node of any protocol and shuts it down in the right order.

use netbelt_protocols::protocol::Protocol;
use netbelt_wire::defaults::DRAIN;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::disk;
use crate::net::driver::Driver;
use crate::net::transport::Transport;
use crate::net::writer::Journal;

/// Runs `driver` until `stop` is cancelled. `server` must detect this cancellation itself. The shutdown then has three steps:
/// 1. `on_stop` runs.
/// 2. `server` gets up to [`DRAIN`] to finish its open requests.
/// 3. The driver stops. This step is last, because the open requests need the driver.
///
/// If the disk is full or the log is lost, this function calls `halt` and drops all further input. Cancelling `freeze` drops it too. The
/// node's state can still be inspected until `stop` is cancelled. Writes that did not reach the disk are never acknowledged.
///
/// # Errors
/// If the disk fails for another reason, or stalls during shutdown.
pub(crate) async fn run<P, T, J, F>(
    mut driver: Driver<P, T, J, F>,
    server: JoinHandle<()>,
    stop: CancellationToken,
    freeze: CancellationToken,
    on_stop: impl Future<Output = ()> + Send + 'static,
    halt: impl FnOnce(&disk::Error),
) -> Result<(), disk::Error>
where
    P: Protocol,
    T: Transport<P>,
    J: Journal<P::Record>,
    F: FnMut(P::Event),
{
    let drained = CancellationToken::new();
    let drain = drained.clone();
    let end = freeze.clone();
    tokio::spawn(async move {
        stop.cancelled().await;
        on_stop.await;
        if tokio::time::timeout(DRAIN, server).await.is_err() {
            tracing::warn!("some requests did not finish within {DRAIN:?}");
        }
        drain.cancel();
        end.cancel();
    });
    match driver.run(freeze).await {
        Err(error) if matches!(error, disk::Error::NoSpace { .. }) || error.is_loss() => {
            halt(&error);
        }
        result => result?,
    }
    driver.only_inspect(drained).await;
    Ok(())
}
