//! Turns signals into an orderly stop of `run` and `once`, after which a reboot needs no recovery.

use std::pin::pin;

use netbelt_base::signals::listen_unless_ignored;
use netbelt_cli::signals::Signals;
use netbelt_cli::{Failure, Kind, OrFail};
use rustix::process::Signal;
use tokio_util::sync::CancellationToken;

const HANGUP: u8 = 1;

/// Runs `command`, and cancels its token at SIGINT, SIGTERM or SIGHUP. With `is_error`, such a stop is a failure.
pub(super) async fn until_signal<F: Future<Output = Result<(), Failure>>>(
    is_error: bool,
    command: impl FnOnce(CancellationToken) -> F,
) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let mut hangup = listen_unless_ignored(Signal::HUP).or_local(|| "cannot handle signals")?;
    let stop = CancellationToken::new();
    let mut command = pin!(command(stop.clone()));
    let signal = tokio::select! {
        result = &mut command => return result,
        signal = signals.stop() => signal,
        Some(()) = async { hangup.as_mut()?.recv().await } => HANGUP,
    };
    stop.cancel();
    tracing::info!("stopping; a second signal ends the process");
    let result = command.await;
    if signal == HANGUP {
        let _ = signal_hook::low_level::emulate_default_handler(HANGUP.into()); // the process dies of the signal, as other tools do
    }
    if is_error { Err(Failure::new(Kind::Interrupted { signal }, "interrupted")) } else { result }
}
